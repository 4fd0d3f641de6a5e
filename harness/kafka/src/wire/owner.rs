//! Checks who owns a loopback connection. Any local user can connect, and a proxy that logs in for
//! its clients must serve only the user who could read the credentials anyway.

use std::io;
use std::net::SocketAddr;

use crate::sockets::{self, SocketInfo};

/// Fails if this system does not reveal the owners of sockets.
pub fn check_supported() -> io::Result<()> {
    sockets::check_supported().map_err(|error| {
        io::Error::other(format!(
            "other users cannot be kept out of the proxy without {error}"
        ))
    })
}

/// Whether the socket at `from` that is connected to `here` belongs to this process's user.
pub async fn is_this_user(from: SocketAddr, here: SocketAddr) -> bool {
    let owner = sockets::peer_socket(from, here)
        .await
        .and_then(SocketInfo::user);
    owner == Some(nix::unistd::geteuid().as_raw())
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
