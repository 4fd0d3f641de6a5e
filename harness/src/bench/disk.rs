//! The disk alone: how long a message would wait if its replicas did nothing but append and sync.
//!
//! Each replica is a thread that writes whatever is due, and calls fdatasync. A message is done
//! when the slowest has synced it.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

/// The messages of this period arrive together.
const TICK: Duration = Duration::from_millis(1);

/// The latency of each tick's messages. The files go to a new directory `dir`, which is removed.
pub fn run(
    dir: &Path,
    replicas: i16,
    bytes_per_second: f64,
    seconds: Duration,
) -> io::Result<Vec<Duration>> {
    std::fs::create_dir(dir)?;
    let ticks = seconds.div_duration_f64(TICK).ceil() as u32;
    let bytes = (bytes_per_second * TICK.as_secs_f64()) as usize;
    let began = Instant::now();
    let slowest = std::thread::scope(|scope| {
        let start =
            |it: i16| scope.spawn(move || append(&dir.join(it.to_string()), bytes, began, ticks));
        let mut slowest = vec![Duration::ZERO; ticks as usize];
        for thread in Vec::from_iter((0..replicas).map(start)) {
            let own = thread
                .join()
                .map_err(|_| io::Error::other("a writer died"))??;
            slowest
                .iter_mut()
                .zip(own)
                .for_each(|(all, own)| *all = own.max(*all));
        }
        Ok(slowest)
    });
    std::fs::remove_dir_all(dir)?;
    slowest
}

fn append(path: &Path, bytes: usize, began: Instant, ticks: u32) -> io::Result<Vec<Duration>> {
    let (mut file, chunk) = (File::create(path)?, vec![b'x'; bytes]);
    let (mut done, mut latencies) = (0, Vec::new());
    while done < ticks {
        std::thread::sleep((TICK * done).saturating_sub(began.elapsed()));
        let due = (began.elapsed().div_duration_f64(TICK) as u32 + 1).min(ticks);
        (done..due).try_for_each(|_| file.write_all(&chunk))?;
        file.sync_data()?;
        let synced = began.elapsed();
        latencies.extend((done..due).map(|tick| synced.saturating_sub(TICK * tick)));
        done = due;
    }
    Ok(latencies)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_writer_stores_every_tick_and_counts_from_when_it_was_due() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let latencies = append(file.path(), 10, Instant::now() - TICK * 50, 5).expect("it runs");
        assert_eq!(std::fs::read(file.path()).expect("a file").len(), 50);
        assert!(latencies[0] >= TICK * 50 && latencies[0] - latencies[4] == TICK * 4);
    }
}
