//! `nemesis-agent echo`: an echo server that stands in for a broker in the tests of the faults.
//!
//! Like a broker, it keeps connections to its peers busy, writes to its data directory, exits when
//! an fsync fails, waits while its disk is full, and shuts down gracefully on SIGTERM. It syncs one
//! file after each line and another never, so their lengths show what a power loss discarded.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener, TcpStream};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{SigSet, Signal};

/// The interval between bytes sent to a peer, and between lines written to a file.
const PAUSE: Duration = Duration::from_millis(50);
const CONNECT: Duration = Duration::from_secs(1);
/// The file that is synced after each line.
const SYNCED: &str = "synced.log";
/// The file that is never synced.
const LOOSE: &str = "loose.log";

/// Serves until SIGTERM.
pub fn run(
    address: Ipv4Addr,
    ports: &[u16],
    peers: &[SocketAddrV4],
    data: Option<&Path>,
) -> io::Result<()> {
    let wanted = SigSet::from(Signal::SIGTERM);
    // Block it before spawning threads, so that only the waiting thread receives it.
    wanted.thread_block()?;
    let bind = |port: &u16| TcpListener::bind((address, *port));
    let listeners = ports.iter().map(bind).collect::<io::Result<Vec<_>>>()?;
    if let Some(dir) = data {
        let (mut synced, mut loose) = (Lines::open(dir, SYNCED)?, Lines::open(dir, LOOSE)?);
        File::open(dir)?.sync_all()?;
        println!("found {} lines synced, {} loose", synced.count, loose.count);
        thread::spawn(move || write(&mut synced, &mut loose));
    }
    println!("echo on ports {ports:?}, pid {}", std::process::id());
    for peer in peers.iter().copied() {
        thread::spawn(move || keep_in_use(peer));
    }
    for listener in listeners {
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(move || answer(stream));
            }
        });
    }
    wanted.wait()?;
    println!("told to end");
    Ok(())
}

fn answer(mut stream: TcpStream) {
    let mut buffer = [0; 16 << 10];
    while let Ok(got) = stream.read(&mut buffer) {
        if got == 0 || stream.write_all(&buffer[..got]).is_err() {
            return;
        }
    }
}

/// Periodically sends a byte to a peer, and reconnects when the connection breaks.
fn keep_in_use(peer: SocketAddrV4) {
    loop {
        if let Ok(mut stream) = TcpStream::connect_timeout(&SocketAddr::V4(peer), CONNECT) {
            let _ = stream.set_read_timeout(Some(CONNECT));
            let mut byte = [0];
            // A read timeout does not close the connection.
            while stream.write_all(b".").is_ok() {
                match stream.read(&mut byte) {
                    Ok(0) => break,
                    Err(error) if error.kind() == io::ErrorKind::ConnectionReset => break,
                    _ => thread::sleep(PAUSE),
                }
            }
        }
        thread::sleep(PAUSE);
    }
}

/// Appends fixed-length lines to a file.
struct Lines {
    file: File,
    count: u64,
}

const LINE: &[u8] = b"a line of 16 b.\n";

impl Lines {
    fn open(dir: &Path, name: &str) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(dir.join(name))?;
        let length = LINE.len() as u64;
        let count = file.metadata()?.len() / length;
        Ok(Self { file, count })
    }

    fn add(&mut self) -> io::Result<()> {
        self.file
            .write_all_at(LINE, self.count * LINE.len() as u64)?;
        self.count += 1;
        // The result is unused. The read only gives a read fault something to fail.
        let _ = self.file.read_at(&mut [0; LINE.len()], 0);
        Ok(())
    }
}

/// Writes until an fsync fails, and then exits the process, as a broker does.
fn write(synced: &mut Lines, loose: &mut Lines) {
    loop {
        // On a full disk, wait and retry.
        let written = synced.add().and_then(|()| loose.add());
        if written.is_ok()
            && let Err(error) = synced.file.sync_data()
        {
            println!("a sync failed: {error}");
            std::process::exit(1);
        }
        thread::sleep(PAUSE);
    }
}
