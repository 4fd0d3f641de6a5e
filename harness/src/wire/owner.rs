//! Whose a connection over the loopback is. Any user of the machine can connect there, and a front
//! that logs in for its clients is only for the one who could read the credentials anyway.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::sync::LazyLock;

use socket2::{Socket, Type};
use tokio::sync::Mutex;

const TABLE: &str = "/proc/self/net/tcp";
/// The table changes while it is read, and then a line may be left out.
const TRIES: usize = 3;
/// The only state that counts: a socket that was closed is listed as root's.
const ESTABLISHED: u8 = 1;

/// Whether the kernel can be asked about one socket; some are built without that.
static KERNEL_ANSWERS: LazyLock<bool> = LazyLock::new(|| {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).is_ok_and(|listener| {
        let nobody = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        matches!(listener.local_addr(), Ok(SocketAddr::V4(at)) if asked(at, nobody).is_some())
    })
});
/// The table is read by one at a time: it grows with every client that gives up and comes again.
static READING: Mutex<()> = Mutex::const_new(());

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
    let owner = if *KERNEL_ANSWERS {
        asked(from, here).and_then(|(state, user)| (state == ESTABLISHED).then_some(user))
    } else {
        let turn = READING.lock().await;
        let reading = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            (0..TRIES).find_map(|_| listed(from, here))
        });
        reading.await.ok().flatten()
    };
    owner == Some(nix::unistd::geteuid().as_raw())
}

/// State and user of one socket, by sock_diag(7). The kernel has answered when the write returns.
fn asked(local: SocketAddrV4, remote: SocketAddrV4) -> Option<(u8, u32)> {
    const BY_FAMILY: [u8; 2] = 20_u16.to_ne_bytes();
    // An `nlmsghdr`, then an `inet_diag_req_v2` for any state and without a cookie.
    let mut request = [0; 72];
    request[..4].copy_from_slice(&72_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&BY_FAMILY);
    request[6..8].copy_from_slice(&(libc::NLM_F_REQUEST as u16).to_ne_bytes());
    request[16..18].copy_from_slice(&[libc::AF_INET as u8, libc::IPPROTO_TCP as u8]);
    request[20..24].fill(0xFF);
    request[24..26].copy_from_slice(&local.port().to_be_bytes());
    request[26..28].copy_from_slice(&remote.port().to_be_bytes());
    request[28..32].copy_from_slice(&local.ip().octets());
    request[44..48].copy_from_slice(&remote.ip().octets());
    request[64..].fill(0xFF);
    let mut kernel = Socket::new(
        libc::AF_NETLINK.into(),
        Type::DGRAM,
        Some(libc::NETLINK_SOCK_DIAG.into()),
    )
    .ok()?;
    kernel.set_nonblocking(true).ok()?;
    kernel.send(&request).ok()?;
    // An `nlmsghdr`, then an `inet_diag_msg` up to its `idiag_uid`.
    let mut answer = [0; 84];
    kernel.read_exact(&mut answer).ok()?;
    let user = u32::from_ne_bytes(*answer.last_chunk()?);
    (answer[4..6] == BY_FAMILY).then_some((answer[17], user))
}

/// The user of a connection, out of the table of all.
fn listed(from: SocketAddrV4, here: SocketAddrV4) -> Option<u32> {
    let entry = |at: SocketAddrV4| {
        format!(
            "{:08X}:{:04X}",
            u32::from_ne_bytes(at.ip().octets()),
            at.port()
        )
    };
    let ends = format!(": {} {} {ESTABLISHED:02X} ", entry(from), entry(here));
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
    use std::net::TcpStream;

    use nix::unistd::{Uid, geteuid, setfsuid};

    use super::*;

    #[tokio::test]
    async fn only_an_open_connection_of_this_user_is_let_in() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let here = listener.local_addr().unwrap();
        let own = TcpStream::connect(here).unwrap();
        let from = own.local_addr().unwrap();
        assert!(is_this_user(from, here).await);
        let [a, b] = [from, here].map(|at| SocketAddrV4::new(Ipv4Addr::LOCALHOST, at.port()));
        assert_eq!(
            (0..TRIES).find_map(|_| listed(a, b)),
            Some(geteuid().as_raw())
        );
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
