//! Finds the programs that a command may run. If in doubt, a word counts as a program.

const SHELLS: [&str; 6] = ["ash", "bash", "dash", "ksh", "sh", "zsh"];

/// The programs and shell keywords that are followed by a command, possibly after variable assignments.
const PREFIXES: [&str; 16] = [
    "!", "busybox", "command", "do", "elif", "else", "env", "exec", "if", "nice", "nohup", "setsid", "then",
    "time", "until", "while",
];

/// The programs that run a command after operands of their own, which cannot be told from that command.
const WRAPPERS: [&str; 23] = [
    "cgexec",
    "chpst",
    "chroot",
    "chrt",
    "doas",
    "dumb-init",
    "eval",
    "flock",
    "gosu",
    "ionice",
    "ip",
    "nsenter",
    "numactl",
    "prlimit",
    "runuser",
    "setpriv",
    "stdbuf",
    "su",
    "sudo",
    "taskset",
    "timeout",
    "unshare",
    "xargs",
];

/// With one of these, a script is more than a list of simple commands.
const SHELL_SYNTAX: &str = "()`'\"${}<>\\";

/// The base names of the words in command position, also behind shells and wrappers.
pub fn programs_of_command(command: &[String]) -> Vec<&str> {
    let mut programs = Vec::new();
    add_programs(&command.iter().map(String::as_str).collect::<Vec<_>>(), &mut programs);
    programs
}

fn add_programs<'c>(mut words: &[&'c str], programs: &mut Vec<&'c str>) {
    while let Some((first, arguments)) = words.split_first() {
        let (program, is_assignment) = (base_name(first), first.contains('=') && !first.starts_with('-'));
        if is_assignment || PREFIXES.contains(&program) {
            // The value of a variable may be a command.
            programs.extend(every_word(first));
            words = arguments;
            continue;
        }
        programs.push(program);
        let all_arguments = arguments.iter().flat_map(|argument| every_word(argument));
        return match arguments {
            ["-c", script] if SHELLS.contains(&program) && !script.contains(|c| SHELL_SYNTAX.contains(c)) => {
                for simple_command in script.split([';', '&', '|', '\n']) {
                    add_programs(&simple_command.split_whitespace().collect::<Vec<_>>(), programs);
                }
            }
            // An option in this position belongs to a prefix.
            _ if first.starts_with('-') => programs.extend(every_word(first).chain(all_arguments)),
            _ if SHELLS.contains(&program) || WRAPPERS.contains(&program) => programs.extend(all_arguments),
            _ => programs
                .extend(arguments.iter().filter(|it| may_be_command(it)).flat_map(|it| every_word(it))),
        };
    }
}

/// Whether an argument of an unknown program is a command line, a piece of code or the path of an installed program.
fn may_be_command(argument: &str) -> bool {
    argument.contains(|c: char| c.is_whitespace() || c == '(') || argument.contains("bin/")
}

fn every_word(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| c.is_whitespace() || ";|&()`'\"$={}".contains(c)).map(base_name)
}

fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runs(command: &[&str], program: &str) -> bool {
        let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
        programs_of_command(&command).contains(&program)
    }

    #[test]
    fn argument_is_no_program() {
        for command in [
            &["/opt/app/run", "/srv/service", "batch"][..],
            &["/usr/bin/env", "MODE=fast", "/opt/app/run", "--queue", "batch", "--root=/srv/service"],
            &["/bin/sh", "-c", "cd /srv/service && exec ./run batch"],
            &["/usr/bin/python3", "-m", "worker", "batch"],
        ] {
            assert!(!runs(command, "service") && !runs(command, "batch"), "{command:?}");
        }
    }

    #[test]
    fn program_is_found_behind_shells_and_wrappers_and_in_what_cannot_be_parsed() {
        for command in [
            &["/usr/bin/docker", "run"][..],
            &["/usr/bin/env", "A=b", "nohup", "docker", "run"],
            &["/usr/bin/env", "-u", "HOME", "docker", "run"],
            &["/usr/bin/env", "-Sdocker", "docker"],
            &["/usr/bin/timeout", "5", "docker", "run"],
            &["/bin/sh", "-c", "sleep 1; while true; do docker run shop; done"],
            &["/bin/sh", "-c", "true|docker run shop"],
            &["/bin/sh", "-c", "run=docker; $run run"],
            &["/bin/sh", "-ec", "docker run"],
            &["/bin/sh", "-c", "exec \"$@\"", "sh", "docker", "run"],
            &["/usr/bin/python3", "-c", "os.system('docker')"],
            &["/opt/supervise", "--exec", "/usr/bin/docker"],
            &["/opt/supervise", "docker run shop"],
        ] {
            assert!(runs(command, "docker"), "{command:?}");
        }
    }
}
