//! Carries many TCP connections through one pair of byte streams.
//!
//! A frame has a kind (1 byte), the number of its connection (4), a length (4) and that many bytes.
//! Each connection has an unbounded queue, so that a paused client holds up no other. Kafka's
//! clients wait for responses, which keeps those queues short.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use harness_base::threads::lock;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

const PAYLOAD_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// The other end is to listen on the port in the payload.
    Listen,
    /// A client has connected to the port in the payload.
    Connect,
    Data,
    /// The sender's peer has closed its side of the connection.
    End,
    Reset,
}

const KINDS: [Kind; 5] = [
    Kind::Listen,
    Kind::Connect,
    Kind::Data,
    Kind::End,
    Kind::Reset,
];

struct Frame {
    kind: Kind,
    connection: u32,
    payload: Vec<u8>,
}

impl Frame {
    async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let code = from.read_u8().await?;
        let connection = from.read_u32().await?;
        let length = from.read_u32().await? as usize;
        let kind = KINDS.into_iter().find(|kind| *kind as u8 == code);
        let kind = kind.filter(|_| length <= PAYLOAD_BYTES_MAX);
        let kind = kind.ok_or(io::ErrorKind::InvalidData)?;
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        Ok(Self {
            kind,
            connection,
            payload,
        })
    }

    fn append_to(&self, bytes: &mut Vec<u8>) {
        bytes.push(self.kind as u8);
        bytes.extend(self.connection.to_be_bytes());
        bytes.extend((self.payload.len() as u32).to_be_bytes());
        bytes.extend(&self.payload);
    }

    fn port(&self) -> io::Result<u16> {
        let bytes = self.payload[..].try_into();
        Ok(u16::from_be_bytes(bytes.map_err(io::Error::other)?))
    }
}

/// What the other end asks for.
pub enum Request {
    Listen { port: u16 },
    Connect { port: u16, stream: Stream },
}

/// The frames that wait to be sent.
pub struct Outgoing(UnboundedReceiver<Frame>);

/// One end. Only one of the two ends may ask to connect.
pub struct Tunnel {
    outgoing: UnboundedSender<Frame>,
    connections: Mutex<HashMap<u32, UnboundedSender<Frame>>>,
    next_connection: AtomicU32,
}

/// The frames of one connection.
pub struct Stream {
    tunnel: Arc<Tunnel>,
    connection: u32,
    incoming: UnboundedReceiver<Frame>,
}

impl Tunnel {
    pub fn new() -> (Arc<Self>, Outgoing) {
        let (outgoing, queue) = unbounded_channel();
        let tunnel = Self {
            outgoing,
            connections: Mutex::default(),
            next_connection: AtomicU32::new(0),
        };
        (Arc::new(tunnel), Outgoing(queue))
    }

    fn send(&self, kind: Kind, connection: u32, payload: &[u8]) {
        // If the tunnel has ended, so do its connections.
        let _ = self.outgoing.send(Frame {
            kind,
            connection,
            payload: payload.to_vec(),
        });
    }

    pub fn ask_to_listen(&self, port: u16) {
        self.send(Kind::Listen, 0, &port.to_be_bytes());
    }

    pub fn ask_to_connect(self: &Arc<Self>, port: u16) -> Stream {
        let stream = self.stream(self.next_connection.fetch_add(1, Ordering::Relaxed));
        self.send(Kind::Connect, stream.connection, &port.to_be_bytes());
        stream
    }

    fn stream(self: &Arc<Self>, connection: u32) -> Stream {
        let (sender, incoming) = unbounded_channel();
        lock(&self.connections).insert(connection, sender);
        Stream {
            tunnel: self.clone(),
            connection,
            incoming,
        }
    }

    /// Runs until `input` ends.
    pub async fn run(
        self: &Arc<Self>,
        input: impl AsyncRead + Unpin,
        outgoing: Outgoing,
        output: impl AsyncWrite + Unpin,
        obey: impl FnMut(Request),
    ) -> io::Result<()> {
        let ended = tokio::select! {
            ended = self.receive(input, obey) => ended,
            ended = outgoing.write_to(output) => ended,
        };
        lock(&self.connections).clear();
        match ended {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            ended => ended,
        }
    }

    async fn receive(
        self: &Arc<Self>,
        input: impl AsyncRead + Unpin,
        mut obey: impl FnMut(Request),
    ) -> io::Result<()> {
        let mut input = BufReader::with_capacity(PAYLOAD_BYTES_MAX, input);
        loop {
            let frame = Frame::read(&mut input).await?;
            match frame.kind {
                Kind::Listen => obey(Request::Listen {
                    port: frame.port()?,
                }),
                Kind::Connect => obey(Request::Connect {
                    port: frame.port()?,
                    stream: self.stream(frame.connection),
                }),
                Kind::Data | Kind::End | Kind::Reset => {
                    // The connection may have ended here meanwhile.
                    if let Some(queue) = lock(&self.connections).get(&frame.connection) {
                        let _ = queue.send(frame);
                    }
                }
            }
        }
    }
}

impl Outgoing {
    async fn write_to(mut self, mut output: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut bytes = Vec::new();
        while let Some(frame) = self.0.recv().await {
            frame.append_to(&mut bytes);
            if self.0.is_empty() || bytes.len() >= PAYLOAD_BYTES_MAX {
                output.write_all(&bytes).await?;
                output.flush().await?;
                bytes.clear();
            }
        }
        Ok(())
    }
}

impl Stream {
    /// Joins it to a socket until both directions have ended. A failure resets both sides.
    pub async fn carry(mut self, socket: impl Future<Output = io::Result<TcpStream>>) {
        let mut socket = socket.await;
        let mut has_failed = true;
        if let Ok(socket) = &mut socket {
            has_failed = self.copy(socket).await.is_err();
        }
        if has_failed {
            self.tunnel.send(Kind::Reset, self.connection, &[]);
            // Without lingering, closing a socket resets its connection.
            let _ = socket.and_then(|own| SockRef::from(&own).set_linger(Some(Duration::ZERO)));
        }
        lock(&self.tunnel.connections).remove(&self.connection);
    }

    async fn copy(&mut self, socket: &mut TcpStream) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let (mut from_socket, mut to_socket) = socket.split();
        let send = async {
            let mut buffer = vec![0; PAYLOAD_BYTES_MAX];
            while let length @ 1.. = from_socket.read(&mut buffer).await? {
                self.tunnel
                    .send(Kind::Data, self.connection, &buffer[..length]);
            }
            self.tunnel.send(Kind::End, self.connection, &[]);
            Ok(())
        };
        let receive = async {
            loop {
                match self.incoming.recv().await {
                    Some(frame) if frame.kind == Kind::Data => {
                        to_socket.write_all(&frame.payload).await?
                    }
                    Some(frame) if frame.kind == Kind::End => return to_socket.shutdown().await,
                    _ => return Err(io::ErrorKind::ConnectionReset.into()),
                }
            }
        };
        tokio::try_join!(send, receive).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// Both ends of a TCP connection.
    async fn connected() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        (client.await.unwrap(), listener.accept().await.unwrap().0)
    }

    /// A tunnel whose other end connects the ports 0, 1, ... to `servers`, and refuses all others.
    fn tunnel_to(servers: Vec<TcpStream>) -> Arc<Tunnel> {
        let mut servers = HashMap::<u16, _>::from_iter((0..).zip(servers));
        let (near_pipe, far_pipe) = tokio::io::duplex(1_000);
        let (near, near_outgoing) = Tunnel::new();
        let (far, far_outgoing) = Tunnel::new();
        let (near_input, near_output) = tokio::io::split(near_pipe);
        let (far_input, far_output) = tokio::io::split(far_pipe);
        let connect = move |request| {
            if let Request::Connect { port, stream } = request {
                let server = servers.remove(&port).ok_or(io::Error::other("refused"));
                tokio::spawn(stream.carry(std::future::ready(server)));
            }
        };
        let own = near.clone();
        tokio::spawn(async move { own.run(near_input, near_outgoing, near_output, drop).await });
        tokio::spawn(async move { far.run(far_input, far_outgoing, far_output, connect).await });
        near
    }

    async fn client_of(tunnel: &Arc<Tunnel>, port: u16) -> TcpStream {
        let (client, accepted) = connected().await;
        tokio::spawn(
            tunnel
                .ask_to_connect(port)
                .carry(std::future::ready(Ok(accepted))),
        );
        client
    }

    #[tokio::test]
    async fn a_client_that_does_not_read_holds_up_no_other() {
        let (to_flooding, mut flooding) = connected().await;
        let (to_echoing, mut echoing) = connected().await;
        let tunnel = tunnel_to(vec![to_flooding, to_echoing]);
        let mut paused = client_of(&tunnel, 0).await;
        let flood = Vec::from_iter((0..=250).cycle().take(16 << 20));
        flooding.write_all(&flood).await.unwrap();
        drop(flooding);

        let mut other = client_of(&tunnel, 1).await;
        other.write_u8(7).await.unwrap();
        let request = echoing.read_u8().await.unwrap();
        echoing.write_u8(request).await.unwrap();
        assert_eq!(other.read_u8().await.unwrap(), 7);

        let mut received = Vec::new();
        paused.read_to_end(&mut received).await.unwrap();
        assert!(received == flood);
    }

    #[tokio::test]
    async fn a_connection_that_the_other_end_cannot_make_is_reset() {
        let mut client = client_of(&tunnel_to(Vec::new()), 0).await;
        let error = client.read_u8().await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}
