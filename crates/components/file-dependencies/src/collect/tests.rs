//! Tests of dependency collection, with generated files and with the files of this machine.

// needs-packages: iproute2, nginx-light
// needs-packages-full: postgresql, resource-agents

use crate::{Closure, Reason, Root, SearchPaths, collect_files};
use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// A temporary root directory with `bin`, `sbin`, units and agents.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new() -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        for dir in ["bin", "sbin", "units", "ocf/resource.d/test", "ocf/lib/heartbeat", "lib"] {
            std::fs::create_dir_all(machine.at(dir)).unwrap();
        }
        machine
    }

    fn at(&self, path: &str) -> PathBuf {
        std::fs::canonicalize(self.0.path()).unwrap().join(path)
    }

    fn write_program(&self, path: &str, text: &str) {
        std::fs::write(self.at(path), text).unwrap();
        std::fs::set_permissions(self.at(path), std::fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn places(&self) -> SearchPaths {
        let mut places = SearchPaths::of_this_machine();
        places.path = vec![self.at("sbin"), self.at("bin"), PathBuf::from("/usr/bin"), PathBuf::from("/bin")];
        places.ocf_root = self.at("ocf");
        places.unit_dirs = vec![self.at("units")];
        places
    }

    fn agent_closure(&self) -> Closure {
        let (provider, name) = ("test".to_owned(), "agent".to_owned());
        collect_files(&self.places(), &[Root::Agent { provider, name, parameters: BTreeMap::new() }])
    }

    /// Returns the closure's files that are under the temporary root, as relative paths.
    fn local_files(&self, closure: &Closure) -> Vec<String> {
        let own = closure.files.keys().filter_map(|path| path.strip_prefix(self.at("")).ok());
        own.map(|path| path.display().to_string()).collect()
    }
}

#[test]
fn agent_depends_transitively_on_sourced_and_called_files() {
    let machine = Machine::new();
    machine.write_program(
        "ocf/resource.d/test/agent",
        "#!/bin/sh\n. $OCF_FUNCTIONS_DIR/funcs\n$TOOL -x\nhelp\nnone\n",
    );
    std::fs::write(machine.at("ocf/lib/heartbeat/funcs"), ": ${TOOL:=tool}\nhelp() { deep; }\n").unwrap();
    machine.write_program("bin/tool", "#!/bin/sh\nother\n");
    machine.write_program("bin/other", "#!/bin/sh\n");
    machine.write_program("bin/deep", "#!/bin/sh\n");
    machine.write_program("bin/help", "#!/bin/sh\n");
    let closure = machine.agent_closure();
    let expected =
        ["bin/deep", "bin/other", "bin/tool", "ocf/lib/heartbeat/funcs", "ocf/resource.d/test/agent"];
    assert_eq!(machine.local_files(&closure), expected, "`help` is a function");
    assert!(
        closure.files.keys().any(|path| path.to_string_lossy().contains("libc.so")),
        "the shell needs libc"
    );
    assert!(closure.problems.is_empty(), "{:?}", closure.problems);
    assert_eq!(
        closure.files[&machine.at("ocf/lib/heartbeat/funcs")],
        Reason::Sourced(machine.at("ocf/resource.d/test/agent"))
    );
    for dir in ["bin", "sbin"] {
        assert!(closure.dirs.contains(&machine.at(dir)), "a new `tool` in {dir} could change the result");
    }
}

#[test]
fn earlier_path_entry_shadows_later_one() {
    let machine = Machine::new();
    machine.write_program("ocf/resource.d/test/agent", "#!/bin/sh\ntool\n");
    machine.write_program("bin/tool", "#!/bin/sh\n");
    assert_eq!(machine.local_files(&machine.agent_closure()), ["bin/tool", "ocf/resource.d/test/agent"]);
    machine.write_program("sbin/tool", "#!/bin/sh\n");
    assert_eq!(machine.local_files(&machine.agent_closure()), ["ocf/resource.d/test/agent", "sbin/tool"]);
}

#[test]
fn symlinks_are_dependencies_and_cycles_terminate() {
    let machine = Machine::new();
    machine.write_program("lib/tool.2", "#!/bin/sh\n");
    symlink("tool.2", machine.at("lib/tool")).unwrap();
    symlink("../lib/tool", machine.at("bin/tool")).unwrap();
    machine.write_program("ocf/resource.d/test/agent", "#!/bin/sh\ntool\nround\n");
    symlink("round", machine.at("bin/round")).unwrap();
    let closure = machine.agent_closure();
    assert_eq!(
        machine.local_files(&closure),
        ["bin/tool", "lib/tool", "lib/tool.2", "ocf/resource.d/test/agent"]
    );
    let places = machine.places();
    symlink("b", machine.at("bin/a")).unwrap();
    symlink("a", machine.at("bin/b")).unwrap();
    let closure = collect_files(&places, &[Root::Library { path: machine.at("bin/a"), host: None }]);
    assert!(
        closure.problems.iter().any(|problem| problem.contains("leads nowhere")),
        "{:?}",
        closure.problems
    );
}

#[test]
fn missing_or_corrupt_files_are_reported() {
    let machine = Machine::new();
    machine.write_program("ocf/resource.d/test/agent", "#!/opt/none/sh\n. /opt/none/funcs\ntool\n");
    machine.write_program("bin/tool", "\x7fELF but cut off");
    let closure = machine.agent_closure();
    assert!(closure.problems.iter().any(|problem| problem.contains("/opt/none/sh, which is not there")));
    assert!(closure.problems.iter().any(|problem| problem.contains("tool")), "{:?}", closure.problems);
    let missing = |root| collect_files(&machine.places(), &[root]).problems.into_iter().next().unwrap();
    assert_eq!(missing(Root::Program("nosuch".to_owned())), "there is no program nosuch");
    assert_eq!(missing(Root::Unit("nosuch".to_owned())), "there is no unit nosuch");
}

#[test]
fn cyclic_scripts_terminate() {
    let machine = Machine::new();
    let funcs = machine.at("ocf/lib/heartbeat/funcs");
    machine.write_program("ocf/resource.d/test/agent", &format!("#!/bin/sh\n. {}\ntool\n", funcs.display()));
    std::fs::write(&funcs, format!(". {}\n", funcs.display())).unwrap();
    machine.write_program("bin/tool", "#!/bin/sh\ntool\n");
    let expected = ["bin/tool", "ocf/lib/heartbeat/funcs", "ocf/resource.d/test/agent"];
    assert_eq!(machine.local_files(&machine.agent_closure()), expected);
}

#[test]
fn unit_depends_on_its_files_and_programs() {
    let machine = Machine::new();
    machine.write_program("bin/server", "#!/bin/sh\n");
    let server = machine.at("bin/server");
    std::fs::write(machine.at("units/x.service"), format!("[Service]\nExecStart=-{} -f\n", server.display()))
        .unwrap();
    let closure = collect_files(&machine.places(), &[Root::Unit("x".to_owned())]);
    assert_eq!(machine.local_files(&closure), ["bin/server", "units/x.service"]);
}

#[test]
#[ignore = "cargo xtask test"]
fn system_programs_resolve_without_problems() {
    let machine = Machine::new();
    for name in ["sh", "ls", "ip", "nginx"] {
        if !["/usr/bin", "/usr/sbin", "/bin", "/sbin"].iter().any(|dir| Path::new(dir).join(name).exists()) {
            lab::skip("system_programs_resolve_without_problems", &format!("{name} is not installed"));
            continue;
        }
        let mut places = machine.places();
        places.path = SearchPaths::of_this_machine().path;
        let closure = collect_files(&places, &[Root::Program(name.to_owned())]);
        assert!(closure.problems.is_empty(), "{name}: {:?}", closure.problems);
        let has = |part: &str| closure.files.keys().any(|path| path.to_string_lossy().contains(part));
        assert!(has("libc.so.6") && has("ld-linux"), "{name}: {:#?}", closure.files);
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn installed_agents_are_analyzed() {
    let places = SearchPaths::of_this_machine();
    let dir = places.ocf_root.join("resource.d/heartbeat");
    let Ok(entries) = std::fs::read_dir(&dir) else {
        return lab::skip("installed_agents_are_analyzed", "resource-agents is not installed");
    };
    let names: Vec<String> =
        entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    let closure_of = |name: &str| {
        let (provider, name) = ("heartbeat".to_owned(), name.to_owned());
        collect_files(&places, &[Root::Agent { provider, name, parameters: BTreeMap::new() }])
    };
    for name in names.iter().filter(|name| !name.starts_with('.')) {
        let closure = closure_of(name);
        assert!(closure.files.len() > 2, "{name}: {:?}", closure.problems);
    }
    let closure = closure_of("IPaddr2");
    let has = |part: &str| closure.files.keys().any(|path| path.ends_with(part));
    for part in ["ocf-shellfuncs", "findif.sh", "bin/ip", "resource.d/heartbeat/IPaddr2"] {
        assert!(has(part), "{part}: {:#?}", closure.files.keys());
    }
}

#[test]
#[ignore = "cargo xtask test --full"]
fn postgresql_of_the_distribution_has_programs_and_extensions() {
    let versions = std::fs::read_dir("/usr/lib/postgresql").unwrap();
    let bin_dirs = versions.map(|entry| entry.unwrap().path().join("bin")).collect();
    let closure = collect_files(&SearchPaths::of_this_machine(), &[Root::Postgresql(bin_dirs)]);
    let reason =
        |name: &str| closure.files.iter().find(|(path, _)| path.ends_with(name)).map(|(_, reason)| reason);
    assert_eq!([reason("postgres"), reason("pg_rewind")], [Some(&Reason::Root); 2]);
    assert_eq!([reason("pgcrypto.so"), reason("pgcrypto.control")], [Some(&Reason::Extension); 2]);
    assert_eq!((reason("llvmjit.so"), &closure.problems), (None, &[].into()));

    let nowhere = collect_files(&SearchPaths::of_this_machine(), &[Root::Postgresql(vec!["/none".into()])]);
    assert_eq!(nowhere.problems, ["PostgreSQL is not installed".to_owned()].into());
}
