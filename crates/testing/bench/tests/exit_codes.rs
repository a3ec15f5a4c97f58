//! The benchmarks fail with a message if they cannot run.

use std::process::Command;

#[test]
fn missing_binary_is_reported() {
    let args = ["postgresql", "--binary", "/nonexistent/steadfast"];
    let output = Command::new(env!("CARGO_BIN_EXE_bench")).args(args).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains("/nonexistent/steadfast does not exist"));
}
