//! Steadfast, keepalived and Pacemaker in one table: takeover, planned move, and idle CPU and memory per node.
//!
//! Each row is a new cluster of three hosts with two networks and one virtual IP, which a fourth host probes. A takeover
//! follows a power cut at the owner. `others` runs keepalived and Pacemaker, and `usage` measures the idle processes.

mod others;
pub(crate) mod usage;

use super::lost::{lose, takeover_target};
use super::moved::{OUTAGE_MAX, move_repeatedly};
use super::{outage, wait_for_profile};
use crate::cluster::BenchSettings;
use crate::hosts::{ADDRESS, GROUP, Hosts, MEMBERS, Tiebreaker};
use crate::problem::BenchError;
use crate::report::{Figure, Report, Target, in_ms, rounded};
use crate::sample::Sample;
use others::OtherProduct;
use std::time::Duration;
use usage::Usage;

/// A product with its timers.
#[derive(Debug, Clone, Copy)]
enum Setup {
    /// Steadfast with this profile.
    Steadfast(&'static str),
    Other(OtherProduct),
}

/// The rows: the product and the row as `--only` names them, the title, and the setup.
const ROWS: [([&str; 2], &str, Setup); 7] = [
    (["steadfast", "default"], "Steadfast, `default`", Setup::Steadfast("default")),
    (["steadfast", "fast"], "Steadfast, `fast`", Setup::Steadfast("fast")),
    (["steadfast", "dedicated"], "Steadfast, `dedicated`", Setup::Steadfast("dedicated")),
    (
        ["keepalived", "keepalived-default"],
        "keepalived, adverts every 1 s",
        Setup::Other(OtherProduct::Keepalived { settings: "" }),
    ),
    (
        ["keepalived", "keepalived-tuned"],
        "keepalived, adverts every 20 ms",
        Setup::Other(OtherProduct::Keepalived { settings: "version 3\nadvert_int 0.02" }),
    ),
    (
        ["pacemaker", "pacemaker-default"],
        PACEMAKER_TITLE,
        Setup::Other(OtherProduct::Pacemaker { totem: "" }),
    ),
    (
        ["pacemaker", "pacemaker-tuned"],
        "Pacemaker, token of 500 ms",
        Setup::Other(OtherProduct::Pacemaker { totem: "token: 500\ntoken_coefficient: 0\n" }),
    ),
];

const PACEMAKER_TITLE: &str = "Pacemaker, default timers";

/// The limits for the idle CPU usage of the profiles, as multiples of that of Pacemaker with default timers.
const CPU_FACTORS: [(&str, f64); 2] = [("Steadfast, `default`", 1.0), ("Steadfast, `fast`", 2.0)];

/// The results of one row.
struct Row {
    takeovers: Vec<Duration>,
    /// The takeovers from the Raft leader; empty for the other products.
    leader_takeovers: Vec<Duration>,
    moves: Vec<Duration>,
    idle: Usage,
}

/// Runs the benchmark. Prints each row as soon as it is measured, and then the figures that have targets.
pub(crate) async fn measure(place: &BenchSettings, report: &mut Report) -> Result<(), BenchError> {
    report.print_line(&table_line(["", "Takeover", "Of the leader", "Planned move", "Idle CPU", "Memory"]));
    report.print_line(&table_line(["---"; 6]));
    let (mut figures, mut cpu) = (Vec::new(), Vec::new());
    for (_, title, setup) in ROWS.into_iter().filter(|(names, ..)| place.selects(names)) {
        let row = match setup {
            Setup::Steadfast(profile) => measure_steadfast(place, profile).await?,
            Setup::Other(product) => match product.missing() {
                None => product.measure(place.rounds)?,
                Some(reason) => {
                    eprintln!("  SKIPPED {title}: {reason}");
                    continue;
                }
            },
        };
        report.print_line(&row.table_line(title));
        cpu.push((title, row.idle.cpu_percent));
        figures.extend(row.into_figures(title, setup));
    }
    figures.extend(compare_cpu(&cpu));
    report.print_line("");
    for figure in figures {
        match figure.reached() {
            Some(_) => report.add(figure),
            // The table has shown it.
            None => report.figures.push(figure),
        }
    }
    Ok(())
}

async fn measure_steadfast(place: &BenchSettings, profile: &str) -> Result<Row, BenchError> {
    let file = format!(
        "[cluster]\nname = \"bench\"\nprofile = \"{profile}\"\n\
         [[group]]\nname = \"{GROUP}\"\nfailovers = \"1000 in 15m\"\n\
         [[group.resource]]\nname = \"ip\"\ntype = \"ip-address\"\naddress = \"{ADDRESS}/24\"\n"
    );
    let hosts = Hosts::form(&place.binary, &file).await?;
    wait_for_profile(&hosts, profile).await?;
    let idle = usage::measure_idle(&hosts.lab().hosts()[..MEMBERS])?;
    let moves = move_repeatedly(&hosts, place.rounds).await?;
    let (mut takeovers, mut leader_takeovers) = (Vec::new(), Vec::new());
    for round in 0..place.rounds {
        takeovers.push(outage(&lose(&hosts, false, round).await?));
    }
    for round in 0..place.rounds {
        leader_takeovers.push(outage(&lose(&hosts, true, round).await?));
    }
    Ok(Row { takeovers, leader_takeovers, moves, idle })
}

fn table_line([title, cells @ ..]: [&str; 6]) -> String {
    cells.iter().fold(format!("| {title:<31} |"), |line, cell| format!("{line} {cell:>13} |"))
}

impl Row {
    fn table_line(&self, title: &str) -> String {
        let [takeover, of_leader, moved] =
            [&self.takeovers, &self.leader_takeovers, &self.moves].map(|all| {
                let median = Sample::from(all.clone()).median();
                match median.as_millis() {
                    _ if all.is_empty() => "–".to_owned(),
                    // The referee sees an outage only if two consecutive probes are lost.
                    0 => "< 15 ms".to_owned(),
                    ms @ 1..1_000 => format!("{ms} ms"),
                    _ => format!("{:.2} s", median.as_secs_f64()),
                }
            });
        let cpu = format!("{} %", rounded(self.idle.cpu_percent));
        table_line([title, &takeover, &of_leader, &moved, &cpu, &format!("{:.0} MiB", self.idle.memory_mib)])
    }

    fn into_figures(self, title: &str, setup: Setup) -> Vec<Figure> {
        let limits = match setup {
            Setup::Steadfast(profile) => {
                let of_takeover = |is_leader| takeover_target(Tiebreaker::Node, profile, is_leader);
                [of_takeover(false), of_takeover(true), OUTAGE_MAX].map(|limit| Target::AtMost(in_ms(limit)))
            }
            Setup::Other(_) => [Target::None; 3],
        };
        let times = [
            ("takeover", self.takeovers),
            ("leader lost", self.leader_takeovers),
            ("planned move", self.moves),
        ];
        let times = times.into_iter().zip(limits).filter(|((_, all), _)| !all.is_empty());
        let times = times.map(|((name, all), target)| {
            let all = Sample::from(all);
            let range =
                format!("{:.0} to {:.0}, {} times", in_ms(all.minimum()), in_ms(all.maximum()), all.count());
            Figure::time(format!("{title}: {name}"), all.median()).against(target).note(range)
        });
        let cpu = Figure::number(format!("{title}: idle CPU"), self.idle.cpu_percent, "%");
        times.chain([cpu, Figure::number(format!("{title}: memory"), self.idle.memory_mib, "MiB")]).collect()
    }
}

/// Compares the idle CPU usage of the profiles with that of Pacemaker, where both rows were measured.
fn compare_cpu(cpu: &[(&str, f64)]) -> Vec<Figure> {
    let of = |wanted: &str| cpu.iter().find(|(title, _)| *title == wanted).map(|(_, percent)| *percent);
    let compare = |(title, factor): (&str, f64)| {
        let figure = Figure::number(format!("{title}: idle CPU"), of(title)? / of(PACEMAKER_TITLE)?, "times");
        let target = if factor > 1.0 { Target::AtMost(factor) } else { Target::Below(factor) };
        Some(figure.against(target).note("that of Pacemaker and Corosync with default timers"))
    };
    CPU_FACTORS.into_iter().filter_map(compare).collect()
}
