//! `steadfast import --compare`: compares Pacemaker's placements with the planner's.

use crate::commands::Format;
use crate::context::Context;
use crate::exit::Exit;
use crate::failure::CliError;
use crate::paint::sanitize;
use crate::table::table;
use importer::Import;
use importer::compare::{Difference, OldState, Placement, differences};
use model::desired::ClusterSpec;
use serde::Serialize;
use std::io::{self, Read as _, Write as _};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// The time for one run of `crm_simulate`. Version 2.1.5 never finishes a comparison of some malformed versions.
const SIMULATION_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Serialize)]
struct Comparison {
    /// `crm_simulate`, or `status` for the placement that the CIB records.
    compared_with: &'static str,
    situations: Vec<Situation>,
    /// The situations that were not compared, and why.
    remarks: Vec<String>,
}

#[derive(Serialize)]
struct Situation {
    situation: String,
    differences: Vec<Difference>,
}

pub(super) fn run(
    cib: &str,
    import: &Import,
    format: Format,
    context: &mut Context<'_>,
) -> Result<Exit, CliError> {
    let (state, spec) = state_and_spec(import)?;
    let now = jiff::ZonedDateTime::now();
    let now = planner::Now::at(now.timestamp().as_millisecond().unsigned_abs(), now.offset().seconds());
    let situation = |title: &str, old: &Placement, state: &OldState| Situation {
        situation: title.to_owned(),
        differences: differences(old, &state.planned_placement(spec, now)),
    };
    let mut comparison =
        Comparison { compared_with: "crm_simulate", situations: Vec::new(), remarks: Vec::new() };
    match simulate(cib, state, None) {
        Ok(old) => {
            comparison.situations.push(situation("as it is", &old, state));
            for failure in state.single_failures() {
                match simulate(cib, state, Some(&failure.option)) {
                    Ok(old) => comparison.situations.push(situation(&failure.title, &old, &failure.state)),
                    Err(why) => comparison.remarks.push(format!("not compared: {}: {why}", failure.title)),
                }
            }
            comparison.remarks.extend(stopped_resources_remark(state));
        }
        Err(why) => {
            comparison.compared_with = "status";
            comparison.remarks.push(format!(
                "{why}; only the placement recorded in the CIB was compared, without failures"
            ));
            comparison.situations.push(situation("as it is", &state.recorded_placement(), state));
        }
    }
    print(&comparison, format, context)?;
    Ok(if comparison.situations.iter().all(|compared| compared.differences.is_empty()) {
        Exit::Done
    } else {
        Exit::WouldChange
    })
}

/// Returns the two inputs of the comparison, or an error that names the missing one.
fn state_and_spec(import: &Import) -> Result<(&OldState, &ClusterSpec), CliError> {
    let state = import.state.as_ref().ok_or_else(|| {
        CliError::new("--compare requires a CIB with the status of a running cluster")
            .because("the input contains no node status")
            .next("cibadmin -Q > cib.xml; steadfast import cib.xml --compare")
    })?;
    let spec = import.spec.as_ref().ok_or_else(|| {
        CliError::new("cannot compare the placement")
            .because("the generated configuration is not valid")
            .next("run the import without --compare, and see `the whole file` in the report")
    })?;
    Ok((state, spec))
}

fn stopped_resources_remark(state: &OldState) -> Option<String> {
    let stopped = state.stopped_resources();
    (!stopped.is_empty()).then(|| {
        format!("not compared: the failures of resources that are not running: {}", stopped.join(", "))
    })
}

/// Gets Pacemaker's placement from `crm_simulate`. Its error output is discarded because it may quote parameters.
fn simulate(cib: &str, state: &OldState, option: Option<&str>) -> Result<Placement, String> {
    let start = |program: &str| {
        let mut command = Command::new(program);
        command.args(["--xml-pipe", "--simulate"]).args(option).env("LC_ALL", "C");
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()
    };
    let started = start("crm_simulate").or_else(|_| start("/usr/sbin/crm_simulate"));
    let mut child = started.map_err(|_| "crm_simulate is not installed")?;
    // It reads all input before it prints, so this cannot deadlock. An early exit shows in its exit status.
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(cib.as_bytes()));
    let (status, output) = wait_with_timeout(child, SIMULATION_TIMEOUT)
        .map_err(|error| format!("crm_simulate failed ({error})"))?;
    let placement = state.simulated_placement(&String::from_utf8_lossy(&output));
    placement.ok_or_else(|| format!("crm_simulate rejected this CIB ({status})"))
}

/// Returns the exit status and the standard output of a process, or kills it after `timeout`.
fn wait_with_timeout(mut child: Child, timeout: Duration) -> io::Result<(ExitStatus, Vec<u8>)> {
    let (stdout, (sender, receiver)) = (child.stdout.take(), mpsc::channel());
    std::thread::Builder::new().spawn(move || {
        let mut output = Vec::new();
        let read = stdout.map_or(Ok(0), |mut stdout| stdout.read_to_end(&mut output));
        sender.send(read.map(|_| output))
    })?;
    let Ok(output) = receiver.recv_timeout(timeout) else {
        child.kill().and_then(|()| child.wait())?;
        return Err(io::Error::other(format!("no result after {}", model::HumanDuration(timeout))));
    };
    Ok((child.wait()?, output?))
}

fn print(comparison: &Comparison, format: Format, context: &mut Context<'_>) -> Result<(), CliError> {
    if format.json {
        return context.out.json(comparison);
    }
    let nodes =
        |nodes: &[String]| if nodes.is_empty() { "stopped".to_owned() } else { sanitize(&nodes.join(", ")) };
    let mut rows = Vec::new();
    for Situation { situation, differences } in &comparison.situations {
        rows.extend(differences.iter().map(|diff| {
            vec![sanitize(situation), sanitize(&diff.resource), nodes(&diff.old), nodes(&diff.new)]
        }));
    }
    let (width, all) = (context.out.width(), &comparison.situations);
    if !rows.is_empty() {
        context.out.data(&table(&["SITUATION", "RESOURCE", "PACEMAKER", "STEADFAST"], rows, width))?;
    }
    let same = all.iter().filter(|situation| situation.differences.is_empty()).count();
    context.out.data(&format!("the placement is the same in {same} of {} situations\n", all.len()))?;
    comparison.remarks.iter().for_each(|remark| context.out.message(&sanitize(remark)));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn import_with_status(status: &str) -> Import {
        let resources =
            ["a", "b"].map(|id| format!("<primitive id='{id}' class='ocf' type='Dummy'/>")).concat();
        importer::import(&format!(
            "<cib><configuration><nodes><node id='1' uname='n1'/></nodes><resources>{resources}</resources>\
             </configuration><status>{status}</status></cib>"
        ))
        .unwrap()
    }

    const A_IS_RUNNING: &str = "<node_state uname='n1' in_ccm='true' crmd='online' join='member'><lrm><lrm_resources>\
        <lrm_resource id='a'><lrm_rsc_op operation='start' call-id='1' rc-code='0'/></lrm_resource>\
        </lrm_resources></lrm></node_state>";

    #[test]
    fn error_names_the_missing_input() {
        let error = |import: &Import| format!("{:?}", state_and_spec(import).unwrap_err());
        let without_status = error(&import_with_status(""));
        assert!(without_status.contains("no node status") && without_status.contains("cib.xml --compare"));
        let invalid = error(&Import { spec: None, ..import_with_status(A_IS_RUNNING) });
        assert!(invalid.contains("not valid") && !invalid.contains("status"), "{invalid}");
    }

    #[test]
    fn process_that_hangs_is_killed() {
        let start = |script| Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let (status, output) = wait_with_timeout(start("echo plan; exit 3"), SIMULATION_TIMEOUT).unwrap();
        assert_eq!((status.code(), &output[..]), (Some(3), &b"plan\n"[..]));
        let hung = start("exec sleep 1000");
        let process_dir = format!("/proc/{}", hung.id());
        let error = wait_with_timeout(hung, Duration::from_millis(10)).unwrap_err();
        assert!(error.to_string().starts_with("no result after"), "{error}");
        assert!(!std::path::Path::new(&process_dir).exists());
    }

    #[test]
    fn resources_that_are_not_running_are_named() {
        let remark = stopped_resources_remark(&import_with_status(A_IS_RUNNING).state.unwrap());
        assert!(remark.unwrap().ends_with("not running: b"));
    }
}
