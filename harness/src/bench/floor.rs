//! The floor of the brokers' CPU time: a plain relay that receives, writes and forwards the same
//! bytes as three replicas do, with no protocol, checksum or index.
//!
//! Its leader and two followers are threads of this process, on loopback. As with `replicated`
//! durability, each writes through the page cache and syncs in the background.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use serde::Serialize;

use super::usage::thread_cpu;

/// The size of the client's largest batch.
const CHUNK_BYTES: usize = 1_000_000;
const CHUNKS_PER_FILE: u64 = 64;

/// The relay's result.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Floor {
    /// Until all copies were synced.
    pub megabytes_per_second: f64,
    /// CPU seconds of the three relays per megabyte, without the client's.
    pub cpu_per_mb: f64,
}

/// Sends at full speed for `seconds`. The files go to a new directory `dir`, which is removed.
pub fn run(dir: &Path, seconds: Duration) -> io::Result<Floor> {
    std::fs::create_dir(dir)?;
    let measured = measure(dir, seconds);
    std::fs::remove_dir_all(dir)?;
    measured
}

fn measure(dir: &Path, seconds: Duration) -> io::Result<Floor> {
    let (mut client, leader) = connected()?;
    let ((to_first, first), (to_second, second)) = (connected()?, connected()?);
    let relays = [
        ("leader", leader, vec![to_first, to_second]),
        ("first", first, Vec::new()),
        ("second", second, Vec::new()),
    ];
    let began = Instant::now();
    std::thread::scope(|scope| {
        let relays = relays.map(|(name, input, followers)| {
            scope.spawn(move || relay(&dir.join(name), input, followers))
        });
        let chunk: Vec<u8> = (0..=250).cycle().take(CHUNK_BYTES).collect();
        let mut megabytes = 0.0;
        // A write fails only after a relay has, and that one's error is returned below.
        while client.write_all(&chunk).is_ok() {
            megabytes += CHUNK_BYTES as f64 / 1e6;
            if began.elapsed() >= seconds {
                break;
            }
        }
        drop(client);
        let cpu: io::Result<f64> = relays.into_iter().rev().map(joined).sum();
        Ok(Floor {
            megabytes_per_second: megabytes / began.elapsed().as_secs_f64(),
            cpu_per_mb: cpu? / megabytes,
        })
    })
}

fn connected() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let sender = TcpStream::connect(listener.local_addr()?)?;
    Ok((sender, listener.accept()?.0))
}

fn joined(thread: std::thread::ScopedJoinHandle<'_, io::Result<f64>>) -> io::Result<f64> {
    let died = |_| io::Error::other("a thread of the relay died");
    thread.join().map_err(died)?
}

/// Relays `input` until it ends. Returns the CPU seconds used.
fn relay(path: &Path, mut input: TcpStream, mut followers: Vec<TcpStream>) -> io::Result<f64> {
    std::thread::scope(move |scope| {
        // The bound makes a slow disk slow the relay down.
        let (full, unsynced) = mpsc::sync_channel::<File>(1);
        let syncer = scope.spawn(move || {
            unsynced.iter().try_for_each(|file| file.sync_data())?;
            Ok(thread_cpu())
        });
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut has_ended = false;
        for number in 0.. {
            let mut file = File::create(path.with_extension(number.to_string()))?;
            for _ in 0..CHUNKS_PER_FILE {
                match input.read_exact(&mut chunk) {
                    Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                        has_ended = true;
                        break;
                    }
                    read => read?,
                }
                file.write_all(&chunk)?;
                for follower in &mut followers {
                    follower.write_all(&chunk)?;
                }
            }
            if full.send(file).is_err() || has_ended {
                break;
            }
        }
        drop((full, followers));
        Ok(joined(syncer)? + thread_cpu())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_relay_stores_what_the_client_sent() {
        let dir = tempfile::tempdir().expect("a directory");
        measure(dir.path(), Duration::ZERO).expect("it runs");
        let stored = |name| std::fs::read(dir.path().join(name)).expect("a file");
        let leader = stored("leader.0");
        assert_eq!((leader.len(), leader[252]), (CHUNK_BYTES, 1));
        assert!(stored("first.0") == leader && stored("second.0") == leader);
    }
}
