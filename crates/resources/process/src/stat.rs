//! Reads the state of processes from `/proc/PID/stat`.

use optional_fs::kernel;
use std::io;

/// Fields of `/proc/PID/stat`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessStat {
    /// The process ID.
    pub pid: i32,
    /// The command name.
    pub name: String,
    /// The state of the main thread, such as `R` or `S`.
    pub state: char,
    /// The parent's PID.
    pub parent: i32,
    /// The process group ID.
    pub group: i32,
    /// The start time, in clock ticks since boot.
    pub start_ticks: u64,
    threads: u32,
    /// The size of the address space; 0 for a kernel thread and an exiting process.
    virtual_bytes: u64,
    /// The address of the program's code; 0 until `execve` has loaded it.
    code_start: u64,
}

pub(crate) fn list_pids() -> io::Result<Vec<i32>> {
    Ok(kernel::list_dir("/proc")?
        .iter()
        .filter_map(|path| path.file_name()?.to_str()?.parse().ok())
        .collect())
}

/// Treats a process that this one may not inspect as absent. A scan of all processes always finds some, such as those
/// of other users.
pub(crate) fn skip_foreign<T>(result: io::Result<Option<T>>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
        other => other,
    }
}

impl ProcessStat {
    /// Returns `None` if there is no such process. One that has exited exists until its parent reaps it.
    pub fn try_read(pid: i32) -> io::Result<Option<Self>> {
        Ok(kernel::read_bytes(format!("/proc/{pid}/stat"))?.and_then(|bytes| Self::parse(pid, &bytes)))
    }

    /// Like [`Self::try_read`], but `None` does not prove that the process is gone.
    pub fn read(pid: i32) -> Option<Self> {
        Self::try_read(pid).ok().flatten()
    }

    /// Lists the processes that have not exited, and that this process may inspect.
    pub fn try_list_running() -> io::Result<Vec<Self>> {
        let all = list_pids()?.into_iter().filter_map(|pid| skip_foreign(Self::try_read(pid)).transpose());
        all.filter(|stat| !stat.as_ref().is_ok_and(Self::has_exited)).collect()
    }

    /// Like [`Self::try_list_running`], but omits the processes that cannot be read.
    pub fn list_running() -> impl Iterator<Item = Self> {
        list_pids().unwrap_or_default().into_iter().filter_map(Self::read).filter(|stat| !stat.has_exited())
    }

    /// The command name, in parentheses, may contain any byte. The third field follows the last closing parenthesis.
    fn parse(pid: i32, bytes: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(bytes);
        let (name, rest) = text.split_once('(')?.1.rsplit_once(')')?;
        let rest: Vec<&str> = rest.split_whitespace().collect();
        let field = |number: usize| rest.get(number - 3);
        Some(Self {
            pid,
            name: name.to_owned(),
            state: field(3)?.chars().next()?,
            parent: field(4)?.parse().ok()?,
            group: field(5)?.parse().ok()?,
            threads: field(20)?.parse().ok()?,
            start_ticks: field(22)?.parse().ok()?,
            virtual_bytes: field(23)?.parse().ok()?,
            code_start: field(26)?.parse().ok()?,
        })
    }

    /// Whether all threads have exited. The main thread may exit first, for example after a kill, and the process holds
    /// its files and ports until the last one has.
    pub fn has_exited(&self) -> bool {
        matches!((self.state, self.threads), ('Z', ..=1) | ('X', _))
    }

    /// Whether the process is in `execve`, which has not yet set up the arguments and the environment.
    pub(crate) fn is_loading(&self) -> bool {
        self.virtual_bytes > 0 && self.code_start == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &[u8], state: char, threads: u32) -> ProcessStat {
        let rest =
            format!(") {state} 5 6 6 0 -1 4194304 90 0 0 0 0 0 0 0 20 0 {threads} 0 777 5636096 9 9 4096\n");
        ProcessStat::parse(7, &[b"7 (", name, rest.as_bytes()].concat()).unwrap()
    }

    #[test]
    fn name_may_contain_any_byte() {
        let stat = parse(b"a) R 1 (\xc3", 'S', 1);
        assert_eq!(stat.name, "a) R 1 (\u{fffd}");
        assert_eq!((stat.state, stat.parent, stat.group, stat.start_ticks), ('S', 5, 6, 777));
    }

    #[test]
    fn process_has_exited_with_its_last_thread() {
        let cases = [('S', 1), ('Z', 2), ('Z', 1), ('X', 0)];
        assert_eq!(
            cases.map(|(state, threads)| parse(b"a", state, threads).has_exited()),
            [false, false, true, true]
        );
    }
}
