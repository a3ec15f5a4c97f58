//! The program `lab-agent`; see `agent.rs`.

fn main() -> std::process::ExitCode {
    lab::agent_main(&std::env::args_os().skip(1).collect::<Vec<_>>())
}
