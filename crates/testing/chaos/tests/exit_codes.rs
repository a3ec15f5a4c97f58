//! A run that could not start must be distinguishable from one that found a violation (exit code 1).

use std::process::Command;

#[test]
fn unknown_workload_and_missing_program_have_their_own_exit_codes() {
    let cases: [(&[&str], _, _); 2] = [
        (&["oracle"], 2, "postgresql"),
        (&["postgresql", "--program", "/nonexistent/steadfast"], 3, "could not read the program"),
    ];
    for (args, code, message) in cases {
        let output = Command::new(env!("CARGO_BIN_EXE_chaos")).args(args).output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{stderr}");
        assert!(stderr.contains(message), "{stderr}");
    }
}
