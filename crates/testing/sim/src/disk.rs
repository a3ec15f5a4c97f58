//! A simulated disk with power loss and sync failures.
//!
//! Writes go to a cache, and a sync makes the dirty sectors durable. On power loss, each unit of unsynced data is
//! randomly kept, lost or torn. A unit is either a 512-byte sector, or a 4096-byte block of which only the first
//! sectors may have been written. Killing the process leaves the cache intact. A failed sync leaves the data readable
//! in the cache but marks it clean, as the kernel does.

use crate::rng::SharedRng;
use nonpoison::Mutex;
use redb::{BackendError, StorageBackend};
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};

const SECTOR_BYTES: usize = 512;
const SECTORS_PER_BLOCK: usize = 8;

/// A flag that is set while a node's process is running. Every component of that incarnation holds a clone, and stops
/// having effects once the flag is cleared.
#[derive(Debug, Clone)]
pub struct Power(Arc<AtomicBool>);

impl Power {
    fn on() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }

    /// Terminates this incarnation.
    pub fn cut(&self) {
        self.0.store(false, Ordering::Relaxed);
    }

    /// Returns whether this incarnation is still running.
    pub fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The behavior of a sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum SyncMode {
    /// Makes all written data durable.
    #[default]
    Correct,
    /// Always reports success, but every other sync does nothing, a known defect of cheap disks. Unsynced data is lost
    /// as a whole, so the file is stale but not corrupt. The store would reject a corrupt file, which is tested
    /// separately.
    SkipsEveryOther,
    /// Reports success, but the data becomes durable only with the next sync, like a write cache without a battery.
    Delayed,
    /// Syncs correctly, but discards writes that do not change the cached data.
    SkipsUnchangedWrites,
}

#[derive(Default)]
struct DiskState {
    cache: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    sync: SyncMode,
    /// For [`SyncMode::SkipsEveryOther`]: whether the last sync was skipped.
    skipped_last_sync: bool,
    /// For [`SyncMode::Delayed`]: the contents that the last sync should have made durable.
    delayed_content: Option<Vec<u8>>,
    full: bool,
    fail_next_sync: bool,
    /// The number of further writes and syncs after which the power is cut.
    power_cut_countdown: Option<u64>,
    power: Option<Power>,
}

/// A node's disk. It outlives the node's processes.
#[derive(Clone)]
pub struct SimDisk {
    state: Arc<Mutex<DiskState>>,
    rng: SharedRng,
}

impl SimDisk {
    /// Creates an empty disk.
    pub fn new(rng: SharedRng, sync: SyncMode) -> Self {
        let state = DiskState { sync, ..DiskState::default() };
        Self { state: Arc::new(Mutex::new(state)), rng }
    }

    /// Opens the file for a new incarnation of the node's process.
    pub fn open(&self) -> (SimFile, Power) {
        let power = Power::on();
        self.lock_state().power = Some(power.clone());
        (SimFile { disk: self.clone(), power: power.clone() }, power)
    }

    /// Cuts the power immediately.
    pub fn cut_power(&self) {
        self.lock_state().cut_power(&self.rng);
    }

    /// Cuts the power after the given number of further writes and syncs, which is usually inside a transaction.
    pub fn cut_power_after(&self, operations: u64) {
        self.lock_state().power_cut_countdown = Some(operations);
    }

    /// Kills the process. Its writes remain in the cache.
    pub fn kill(&self) {
        let mut state = self.lock_state();
        state.power_cut_countdown = None;
        if let Some(power) = state.power.take() {
            power.cut();
        }
    }

    /// Sets whether writes fail because the disk is full.
    pub fn set_full(&self, full: bool) {
        self.lock_state().full = full;
    }

    /// Makes the next sync fail.
    pub fn fail_next_sync(&self) {
        self.lock_state().fail_next_sync = true;
    }

    /// Clears all injected faults.
    pub fn heal(&self) {
        let mut state = self.lock_state();
        state.full = false;
        state.fail_next_sync = false;
        state.power_cut_countdown = None;
    }

    /// Returns the contents that a process would read now.
    pub fn content(&self) -> Vec<u8> {
        self.lock_state().cache.clone()
    }

    /// Replaces the cached and durable contents, as a restore from a backup does.
    pub fn replace(&self, content: Vec<u8>) {
        let mut state = self.lock_state();
        state.durable.clone_from(&content);
        state.cache = content;
        state.dirty.clear();
    }

    fn lock_state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock()
    }
}

impl DiskState {
    /// Counts one write or sync, and cuts the power if that is due.
    fn count_operation(&mut self, rng: &SharedRng) -> io::Result<()> {
        match self.power_cut_countdown.as_mut() {
            Some(0) => {
                self.cut_power(rng);
                Err(io::Error::other("the power is cut"))
            }
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn cut_power(&mut self, rng: &SharedRng) {
        self.power_cut_countdown = None;
        self.delayed_content = None;
        if let Some(power) = self.power.take() {
            power.cut();
        }
        if self.sync == SyncMode::SkipsEveryOther {
            self.dirty.clear();
            self.cache.clone_from(&self.durable);
            return;
        }
        // A length change may or may not be durable. If it is, unwritten parts read as zeros.
        if rng.percent(50) {
            self.durable.resize(self.cache.len(), 0);
        }
        let in_blocks = rng.percent(50);
        let unit = if in_blocks { SECTORS_PER_BLOCK } else { 1 };
        let units: BTreeSet<usize> = self.dirty.iter().map(|sector| sector / unit).collect();
        for number in units {
            // The number of sectors of this unit that reached the disk.
            let arrived = match rng.between(0, 3) {
                0 => 0,
                1 => unit,
                _ => rng.between(0, unit as u64 + 1) as usize,
            };
            for sector in number * unit..number * unit + arrived {
                self.persist(sector);
            }
        }
        self.dirty.clear();
        self.cache.clone_from(&self.durable);
    }

    fn persist(&mut self, sector: usize) {
        let from = sector * SECTOR_BYTES;
        let end = (from + SECTOR_BYTES).min(self.cache.len()).min(self.durable.len());
        if from < end {
            self.durable[from..end].copy_from_slice(&self.cache[from..end]);
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.fail_next_sync) {
            self.dirty.clear();
            return Err(io::Error::other("the write-back failed"));
        }
        match self.sync {
            SyncMode::SkipsEveryOther => {
                self.skipped_last_sync = !self.skipped_last_sync;
                if self.skipped_last_sync {
                    return Ok(());
                }
            }
            SyncMode::Delayed => {
                let before = self.delayed_content.replace(self.cache.clone());
                self.dirty.clear();
                self.durable = before.unwrap_or_else(|| self.durable.clone());
                return Ok(());
            }
            SyncMode::Correct | SyncMode::SkipsUnchangedWrites => {}
        }
        self.durable.resize(self.cache.len(), 0);
        for sector in std::mem::take(&mut self.dirty) {
            self.persist(sector);
        }
        Ok(())
    }
}

/// The database file, as opened by one incarnation of the process.
pub struct SimFile {
    disk: SimDisk,
    power: Power,
}

impl SimFile {
    fn lock_if_running(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        if self.power.is_on() {
            Ok(self.disk.lock_state())
        } else {
            Err(io::Error::other("the process exited"))
        }
    }

    fn lock_for_write(&self) -> io::Result<MutexGuard<'_, DiskState>> {
        let mut state = self.lock_if_running()?;
        state.count_operation(&self.disk.rng)?;
        if state.full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(state) }
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimFile")
    }
}

impl StorageBackend for SimFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.lock_if_running()?.cache.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let state = self.lock_if_running()?;
        let from = offset as usize;
        let bytes =
            state.cache.get(from..from + out.len()).ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut state = self.lock_for_write()?;
        state.cache.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let mut state = self.lock_if_running()?;
        state.count_operation(&self.disk.rng)?;
        Ok(state.sync()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut state = self.lock_for_write()?;
        let from = offset as usize;
        let end = from + data.len();
        let existing = state.cache.get(from..end).ok_or(io::Error::from(io::ErrorKind::UnexpectedEof))?;
        if state.sync == SyncMode::SkipsUnchangedWrites && existing == data {
            return Ok(());
        }
        state.cache[from..end].copy_from_slice(data);
        if !data.is_empty() {
            state.dirty.extend(from / SECTOR_BYTES..=(end - 1) / SECTOR_BYTES);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_with_content(disk: &SimDisk, bytes: &[u8]) -> SimFile {
        let (file, _) = disk.open();
        file.set_len(bytes.len() as u64).unwrap();
        file.write(0, bytes).unwrap();
        file
    }

    #[test]
    fn power_loss_keeps_synced_data_and_tears_unsynced_data_at_sectors() {
        let mut torn = 0;
        for seed in 0..50 {
            let disk = SimDisk::new(SharedRng::new(seed), SyncMode::Correct);
            let file = file_with_content(&disk, &[1; 8192]);
            file.sync_data().unwrap();
            file.write(0, &[2; 8192]).unwrap();
            disk.cut_power();
            assert!(file.read(0, &mut [0]).is_err(), "the process must not survive a power loss");
            let content = disk.content();
            assert!(
                content
                    .chunks(SECTOR_BYTES)
                    .all(|sector| sector == [1; SECTOR_BYTES] || sector == [2; SECTOR_BYTES])
            );
            torn += usize::from(content.contains(&1) && content.contains(&2));
        }
        assert!(torn > 25, "{torn}");
    }

    #[test]
    fn kill_keeps_cache_and_failed_sync_marks_it_clean() {
        let disk = SimDisk::new(SharedRng::new(1), SyncMode::Correct);
        let file = file_with_content(&disk, &[1; 512]);
        file.sync_data().unwrap();
        file.write(0, &[2; 512]).unwrap();
        disk.kill();
        assert_eq!(disk.content(), [2; 512]);
        let (file, _) = disk.open();
        file.write(0, &[3; 512]).unwrap();
        disk.fail_next_sync();
        assert!(file.sync_data().is_err());
        assert_eq!(disk.content(), [3; 512], "the data is readable from the cache");
        file.sync_data().unwrap();
        disk.cut_power();
        assert_eq!(disk.content(), [1; 512], "the data never became durable");
    }

    #[test]
    fn scheduled_power_cut_interrupts_transaction() {
        let disk = SimDisk::new(SharedRng::new(1), SyncMode::Correct);
        let file = file_with_content(&disk, &[1; 512]);
        disk.cut_power_after(1);
        file.write(0, &[2; 512]).unwrap();
        assert!(file.sync_data().is_err());
        assert!(!file.power.is_on());
    }
}
