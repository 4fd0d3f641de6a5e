//! `nemesis-agent relay`: forwards connections to other machines on its network.
//!
//! Rootless Podman delivers a published port's traffic from inside the container, where no rule can
//! distinguish it from the node's own. Through a relay, clients have the relay's address.

use std::io;
use std::net::{Ipv4Addr, Shutdown, SocketAddrV4, TcpListener, TcpStream};
use std::thread;

/// Listens on one port for each of `to`, counted up from `first_port`, until it is killed.
pub fn run(first_port: u16, to: &[SocketAddrV4]) -> io::Result<()> {
    for (port, &to) in (first_port..=u16::MAX).zip(to) {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
        start(listener, to);
    }
    loop {
        thread::park();
    }
}

/// Forwards the connections of one listener, on a thread.
pub fn start(listener: TcpListener, to: SocketAddrV4) {
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // On a failure, the client just sees its connection close.
            thread::spawn(move || forward(&client, to));
        }
    });
}

fn forward(client: &TcpStream, to: SocketAddrV4) -> io::Result<()> {
    let server = TcpStream::connect(to)?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    thread::scope(|both| {
        both.spawn(|| copy(client, &server));
        copy(&server, client);
    });
    Ok(())
}

fn copy(mut from: &TcpStream, mut to: &TcpStream) {
    let how = match io::copy(&mut from, &mut to) {
        Ok(_) => Shutdown::Write,
        Err(_) => Shutdown::Both,
    };
    // It may be closed already.
    let _ = to.shutdown(how);
}
