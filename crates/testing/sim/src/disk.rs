//! A simulated disk with power loss and sync failures.
//!
//! Writes go to a cache, and a sync makes the dirty sectors durable. On power loss, each unit of unsynced data is
//! randomly kept, lost or torn. A unit is either a 512-byte sector, or a 4096-byte block of which only the first
//! sectors may have been written. Killing the process leaves the cache intact. A failed sync leaves the data readable
//! in the cache but marks it clean, as the kernel does.

use crate::dice::Dice;
use redb::StorageBackend;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const SECTOR: usize = 512;
const SECTORS_OF_A_BLOCK: usize = 8;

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
    #[must_use]
    pub fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// The behavior of a sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Sync {
    /// Makes all written data durable.
    #[default]
    Honest,
    /// Always reports success, but every other sync does nothing, a known defect of cheap disks. Unsynced data is lost
    /// as a whole, so the file is stale but not corrupt. The store would reject a corrupt file, which is tested
    /// separately.
    Lies,
    /// Reports success, but the data becomes durable only with the next sync, like a write cache without a battery.
    Late,
    /// Syncs correctly, but discards writes that do not change the cached data.
    OfChanges,
}

#[derive(Default)]
struct Platter {
    cache: Vec<u8>,
    durable: Vec<u8>,
    dirty: BTreeSet<usize>,
    sync: Sync,
    /// For [`SyncMode::SkipsEveryOther`]: whether the last sync was skipped.
    lied: bool,
    /// For [`SyncMode::Delayed`]: the contents that the last sync should have made durable.
    late: Option<Vec<u8>>,
    full: bool,
    fail_next_sync: bool,
    /// The number of further writes and syncs after which the power is cut.
    fuse: Option<u64>,
    life: Option<Power>,
}

/// A node's disk. It outlives the node's processes.
#[derive(Clone)]
pub struct SimDisk {
    platter: Arc<Mutex<Platter>>,
    dice: Dice,
}

impl SimDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new(rng: Dice, sync: Sync) -> Self {
        let state = Platter { sync, ..Platter::default() };
        Self { platter: Arc::new(Mutex::new(state)), dice: rng }
    }

    /// Opens the file for a new incarnation of the node's process.
    #[must_use]
    pub fn open(&self) -> (SimFile, Power) {
        let power = Power::on();
        self.platter().life = Some(power.clone());
        (SimFile { disk: self.clone(), life: power.clone() }, power)
    }

    /// Cuts the power immediately.
    pub fn cut_power(&self) {
        self.platter().cut_power(&self.dice);
    }

    /// Cuts the power after the given number of further writes and syncs, which is usually inside a transaction.
    pub fn cut_power_after(&self, operations: u64) {
        self.platter().fuse = Some(operations);
    }

    /// Kills the process. Its writes remain in the cache.
    pub fn kill(&self) {
        let mut state = self.platter();
        state.fuse = None;
        if let Some(power) = state.life.take() {
            power.cut();
        }
    }

    /// Sets whether writes fail because the disk is full.
    pub fn set_full(&self, full: bool) {
        self.platter().full = full;
    }

    /// Makes the next sync fail.
    pub fn fail_next_sync(&self) {
        self.platter().fail_next_sync = true;
    }

    /// Clears all injected faults.
    pub fn heal(&self) {
        let mut state = self.platter();
        state.full = false;
        state.fail_next_sync = false;
        state.fuse = None;
    }

    /// Returns the contents that a process would read now.
    #[must_use]
    pub fn content(&self) -> Vec<u8> {
        self.platter().cache.clone()
    }

    /// Replaces the cached and durable contents, as a restore from a backup does.
    pub fn replace(&self, content: Vec<u8>) {
        let mut state = self.platter();
        state.durable.clone_from(&content);
        state.cache = content;
        state.dirty.clear();
    }

    fn platter(&self) -> MutexGuard<'_, Platter> {
        self.platter.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Platter {
    /// Counts one write or sync, and cuts the power if that is due.
    fn operate(&mut self, rng: &Dice) -> io::Result<()> {
        match self.fuse.as_mut() {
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

    fn cut_power(&mut self, rng: &Dice) {
        self.fuse = None;
        self.late = None;
        if let Some(power) = self.life.take() {
            power.cut();
        }
        if self.sync == Sync::Lies {
            self.dirty.clear();
            self.cache.clone_from(&self.durable);
            return;
        }
        // A length change may or may not be durable. If it is, unwritten parts read as zeros.
        if rng.percent(50) {
            self.durable.resize(self.cache.len(), 0);
        }
        let in_blocks = rng.percent(50);
        let unit = if in_blocks { SECTORS_OF_A_BLOCK } else { 1 };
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
        let from = sector * SECTOR;
        let end = (from + SECTOR).min(self.cache.len()).min(self.durable.len());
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
            Sync::Lies => {
                self.lied = !self.lied;
                if self.lied {
                    return Ok(());
                }
            }
            Sync::Late => {
                let before = self.late.replace(self.cache.clone());
                self.dirty.clear();
                self.durable = before.unwrap_or_else(|| self.durable.clone());
                return Ok(());
            }
            Sync::Honest | Sync::OfChanges => {}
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
    life: Power,
}

impl SimFile {
    fn alive(&self) -> io::Result<MutexGuard<'_, Platter>> {
        if self.life.is_on() { Ok(self.disk.platter()) } else { Err(io::Error::other("the process exited")) }
    }

    fn changing(&self) -> io::Result<MutexGuard<'_, Platter>> {
        let mut state = self.alive()?;
        state.operate(&self.disk.dice)?;
        if state.full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(state) }
    }
}

impl fmt::Debug for SimFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimFile")
    }
}

impl StorageBackend for SimFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.alive()?.cache.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let state = self.alive()?;
        let from = offset as usize;
        let bytes = state.cache.get(from..from + out.len()).ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.changing()?;
        state.cache.resize(len as usize, 0);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.alive()?;
        state.operate(&self.disk.dice)?;
        state.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut state = self.changing()?;
        let from = offset as usize;
        let end = from + data.len();
        let existing = state.cache.get(from..end).ok_or(io::ErrorKind::UnexpectedEof)?;
        if state.sync == Sync::OfChanges && existing == data {
            return Ok(());
        }
        state.cache[from..end].copy_from_slice(data);
        if !data.is_empty() {
            state.dirty.extend(from / SECTOR..=(end - 1) / SECTOR);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(disk: &SimDisk, bytes: &[u8]) -> SimFile {
        let (file, _) = disk.open();
        file.set_len(bytes.len() as u64).unwrap();
        file.write(0, bytes).unwrap();
        file
    }

    #[test]
    fn power_loss_keeps_synced_data_and_tears_unsynced_data_at_sectors() {
        let mut torn = 0;
        for seed in 0..50 {
            let disk = SimDisk::new(Dice::new(seed), Sync::Honest);
            let file = written(&disk, &[1; 8192]);
            file.sync_data().unwrap();
            file.write(0, &[2; 8192]).unwrap();
            disk.cut_power();
            assert!(file.read(0, &mut [0]).is_err(), "the process must not survive a power loss");
            let content = disk.content();
            assert!(content.chunks(SECTOR).all(|sector| sector == [1; SECTOR] || sector == [2; SECTOR]));
            torn += usize::from(content.contains(&1) && content.contains(&2));
        }
        assert!(torn > 25, "{torn}");
    }

    #[test]
    fn kill_keeps_cache_and_failed_sync_marks_it_clean() {
        let disk = SimDisk::new(Dice::new(1), Sync::Honest);
        let file = written(&disk, &[1; 512]);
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
        let disk = SimDisk::new(Dice::new(1), Sync::Honest);
        let file = written(&disk, &[1; 512]);
        disk.cut_power_after(1);
        file.write(0, &[2; 512]).unwrap();
        assert!(file.sync_data().is_err());
        assert!(!file.life.is_on());
    }
}
