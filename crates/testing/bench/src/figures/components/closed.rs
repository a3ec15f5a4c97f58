//! Time to resolve the dependencies of a program and to check them for changes.

use super::detection::RemoveOnDrop;
use super::stand::Fixture;
use crate::cluster::BenchSettings;
use crate::problem::{BenchError, ErrorContext as _};
use crate::report::{Figure, Target};
use crate::sample::Sample;
use file_dependencies::{Root, SearchPaths};
use inventory::FileScanner;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const ROUNDS: usize = 50;
/// Targets in milliseconds: for an `lstat` of all unchanged dependencies, and for hashing all of them.
const STAT_MS: f64 = 1.0;
const READ_MS: f64 = 20.0;

/// Runs the benchmark.
pub(crate) fn measure(place: &BenchSettings) -> Result<Vec<Figure>, BenchError> {
    let dir = place.dir.join(format!("closure-{}", std::process::id()));
    let _gone = RemoveOnDrop(&dir);
    let stand = Fixture::build(&dir)?;
    let root = [Root::Program(stand.server().display().to_string())];
    let search_paths = SearchPaths::of_this_machine();
    let files: Vec<PathBuf> =
        file_dependencies::collect_files(&search_paths, &root).files.into_keys().collect();
    let mut scanner = FileScanner::default();
    files.iter().for_each(|path| drop(scanner.scan(path)));
    let times = |mut work: Box<dyn FnMut() + '_>| {
        let one = |_| {
            let begun = Instant::now();
            work();
            begun.elapsed()
        };
        Sample::from((0..ROUNDS).map(one).collect::<Vec<_>>())
    };
    let found = times(Box::new(|| drop(file_dependencies::collect_files(&search_paths, &root))));
    let looked = times(Box::new(|| files.iter().for_each(|path| drop(scanner.scan(path)))));
    let mut scanner = FileScanner::default();
    let read = times(Box::new(|| files.iter().for_each(|path| drop(scanner.scan_uncached(path)))));
    let bytes: u64 = files.iter().map(|path| scanner.size(path)).sum();
    let note =
        format!("{} files, {:.1} MiB, median of {ROUNDS}", files.len(), bytes as f64 / f64::from(1 << 20));
    let figure = |name: &str, all: &Sample, target| {
        Figure::time(name, all.median()).against(Target::Below(target)).note(note.clone())
    };
    let large = hash_large_file(&stand)?;
    Ok(vec![
        figure("metadata checked (lstat)", &looked, STAT_MS),
        figure("read and hashed", &read, READ_MS),
        Figure::time("dependencies resolved", found.median()).note(note.clone()),
        Figure::time("a file of 10 GiB, read and hashed", large).note("sparse file; no disk I/O"),
    ])
}

/// Times the hashing of a sparse file, which needs no disk I/O.
fn hash_large_file(stand: &Fixture) -> Result<Duration, BenchError> {
    let path = stand.dir.join("large");
    let made = std::fs::File::create(&path).and_then(|file| file.set_len(10 << 30));
    made.with_context(|| format!("make {}", path.display()))?;
    let begun = Instant::now();
    let scan = FileScanner::default().scan(&path);
    let took = begun.elapsed();
    let whole = if scan.bytes == 10 << 30 { Ok(()) } else { Err(std::io::Error::other(format!("{scan:?}"))) };
    whole.with_context(|| format!("read {}", path.display()))?;
    Ok(took)
}
