//! Looks up the peer socket of a loopback connection in the kernel.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpListener};
use std::sync::LazyLock;

use socket2::{Socket, Type};
use tokio::sync::Mutex;

/// Connections over IPv4, and those of programs that speak IPv4 through IPv6 sockets.
const TABLES: [&str; 2] = ["/proc/self/net/tcp", "/proc/self/net/tcp6"];
/// A table may change while it is read, and then a line may be skipped.
const TRIES: usize = 3;
const ESTABLISHED: u8 = 1;

/// Whether the kernel supports sock_diag; some are built without it.
static HAS_SOCK_DIAG: LazyLock<bool> = LazyLock::new(|| {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).is_ok_and(|listener| {
        let any = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);
        matches!(listener.local_addr(), Ok(SocketAddr::V4(at)) if sock_diag(at, any).is_some())
    })
});
/// Serializes reads of the table, which grows with every client that times out and reconnects.
static READING: Mutex<()> = Mutex::const_new(());

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SocketInfo {
    state: u8,
    user: u32,
    /// 0 once no process has it open.
    pub inode: u32,
}

impl SocketInfo {
    /// The owner's uid, while the socket is open: a closed socket is listed as root's.
    pub fn user(self) -> Option<u32> {
        (self.state == ESTABLISHED).then_some(self.user)
    }
}

/// Fails if this system has no table of sockets.
pub fn check_supported() -> io::Result<()> {
    let table = TABLES[0];
    let opened = File::open(table).map(drop);
    opened.map_err(|error| io::Error::new(error.kind(), format!("{table}: {error}")))
}

/// The socket at `from` that is connected to `here`.
pub async fn peer_socket(from: SocketAddr, here: SocketAddr) -> Option<SocketInfo> {
    let (SocketAddr::V4(from), SocketAddr::V4(here)) = (from, here) else {
        return None;
    };
    if *HAS_SOCK_DIAG {
        return sock_diag(from, here);
    }
    let turn = READING.lock().await;
    let reading = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        from_proc(from, here)
    });
    reading.await.ok().flatten()
}

/// Looks up one socket by sock_diag(7). The response is ready when the write returns.
fn sock_diag(local: SocketAddrV4, remote: SocketAddrV4) -> Option<SocketInfo> {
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
    let protocol = Some(libc::NETLINK_SOCK_DIAG.into());
    let mut kernel = Socket::new(libc::AF_NETLINK.into(), Type::DGRAM, protocol).ok()?;
    kernel.set_nonblocking(true).ok()?;
    kernel.send(&request).ok()?;
    // An `nlmsghdr`, then an `inet_diag_msg`, which ends with user and inode.
    let mut response = [0; 88];
    kernel.read_exact(&mut response).ok()?;
    (response[4..6] == BY_FAMILY).then_some(SocketInfo {
        state: response[17],
        user: u32::from_ne_bytes(*response[80..].first_chunk()?),
        inode: u32::from_ne_bytes(*response[84..].first_chunk()?),
    })
}

/// Looks up one socket in the tables under `/proc`.
fn from_proc(local: SocketAddrV4, remote: SocketAddrV4) -> Option<SocketInfo> {
    let [local, remote] = [local, remote].map(|at| {
        let ip = u32::from_ne_bytes(at.ip().octets());
        format!("{ip:08X}:{:04X}", at.port())
    });
    let tables = (0..TRIES).flat_map(|_| TABLES).flat_map(File::open);
    let mut lines = tables.flat_map(|table| BufReader::new(table).lines().map_while(Result::ok));
    lines.find_map(|line| in_line(&line, &local, &remote))
}

/// `sl local remote state queues timer retransmits uid timeout inode ...`
fn in_line(line: &str, local: &str, remote: &str) -> Option<SocketInfo> {
    // The tail of a real IPv6 address may look like any IPv4 address.
    let mapped = format!("{:024X}", u32::from_ne_bytes([0, 0, 0xFF, 0xFF]));
    let is = |field: &str, end| field.strip_prefix(&mapped).unwrap_or(field) == end;
    let mut fields = line.split_ascii_whitespace().skip(1);
    if !is(fields.next()?, local) || !is(fields.next()?, remote) {
        return None;
    }
    Some(SocketInfo {
        state: u8::from_str_radix(fields.next()?, 16).ok()?,
        user: fields.nth(3)?.parse().ok()?,
        inode: fields.nth(1)?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use std::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn sock_diag_and_the_table_agree() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let [from, here] = [stream.local_addr(), stream.peer_addr()]
            .map(|at| SocketAddrV4::new(Ipv4Addr::LOCALHOST, at.unwrap().port()));
        let known = peer_socket(from.into(), here.into()).await.unwrap();
        let file = nix::sys::stat::fstat(&stream).unwrap();
        assert_eq!(
            (known.user(), u64::from(known.inode)),
            (Some(file.st_uid), file.st_ino)
        );
        assert_eq!(from_proc(from, here), Some(known));
    }

    #[test]
    fn an_entry_is_read_from_either_table() {
        let four = "   1: 0100007F:A3F2 0100417F:2384 01 00000000:00000000 02:00000D50 00000000 \
                    1000        0 4711 2 0000000000000000 20 4 30 10 -1";
        let six = "   1: 0000000000000000FFFF00000100007F:A3F2 \
                   0000000000000000FFFF00000100417F:2384 01 00000000:00000000 00:00000000 \
                   00000000  1000        0 4712 1 0000000000000000 20 0 0 10 -1";
        let (local, remote) = ("0100007F:A3F2", "0100417F:2384");
        let read = |line| in_line(line, local, remote).map(|known| (known.user(), known.inode));
        assert_eq!(read(four), Some((Some(1000), 4711)));
        assert_eq!(read(six), Some((Some(1000), 4712)));
        assert_eq!(in_line(&six.replace("FFFF", "ABCD"), local, remote), None);
        assert_eq!(in_line(four, remote, local), None);
        assert_eq!(read(""), None);
    }
}
