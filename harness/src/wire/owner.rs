//! Whose a connection over the loopback is. Any user of the machine can connect there, and a front
//! that logs in for its clients is only for the one who could read the credentials anyway.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader};
use std::net::{SocketAddr, SocketAddrV4};

const TABLE: &str = "/proc/self/net/tcp";
/// The table changes while it is read, and then a line may be left out.
const TRIES: usize = 3;

/// Whether this system tells.
pub fn can_be_told() -> io::Result<()> {
    File::open(TABLE).map(drop).map_err(|error| {
        io::Error::other(format!(
            "other users cannot be kept out of the proxy without {TABLE}: {error}"
        ))
    })
}

/// Whether the socket at `from` that is connected to `here` is of the user of this process.
pub async fn is_this_user(from: SocketAddr, here: SocketAddr) -> bool {
    let (SocketAddr::V4(from), SocketAddr::V4(here)) = (from, here) else {
        return false;
    };
    let owner = tokio::task::spawn_blocking(move || (0..TRIES).find_map(|_| owner(from, here)));
    owner.await.ok().flatten() == Some(nix::unistd::geteuid().as_raw())
}

fn owner(from: SocketAddrV4, here: SocketAddrV4) -> Option<u32> {
    let entry = |at: SocketAddrV4| {
        format!(
            "{:08X}:{:04X}",
            u32::from_ne_bytes(at.ip().octets()),
            at.port()
        )
    };
    // Established only: a socket that was closed is listed as root's.
    let ends = format!(": {} {} 01 ", entry(from), entry(here));
    let mut lines = BufReader::new(File::open(TABLE).ok()?)
        .lines()
        .map_while(Result::ok);
    // `sl local remote state queues timer retransmits uid ...`
    lines
        .find(|line| line.contains(&ends))?
        .split_ascii_whitespace()
        .nth(7)?
        .parse()
        .ok()
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream};

    use nix::unistd::{Uid, geteuid, setfsuid};

    use super::*;

    #[tokio::test]
    async fn only_an_open_connection_of_this_user_is_let_in() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = listener.local_addr().unwrap();
        let own = TcpStream::connect(here).unwrap();
        let from = own.local_addr().unwrap();
        assert!(is_this_user(from, here).await);
        own.shutdown(std::net::Shutdown::Both).unwrap();
        assert!(!is_this_user(from, here).await);
        // Only root can make a socket of another user.
        if geteuid().is_root() {
            let connecting = std::thread::spawn(move || {
                setfsuid(Uid::from_raw(65_534));
                TcpStream::connect(here).unwrap()
            });
            let foreign = connecting.join().unwrap();
            assert!(!is_this_user(foreign.local_addr().unwrap(), here).await);
        }
    }
}
