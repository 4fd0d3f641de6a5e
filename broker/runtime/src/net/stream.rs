//! Socket types that wrap either the kernel's sockets or simulated ones. The thread decides: one
//! that runs a simulation uses only the simulated network.

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};

#[cfg(feature = "simulation")]
use crate::sim::net::{SimListener, SimReadHalf, SimStream, SimWriteHalf};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A connection.
pub enum TcpStream {
    /// A real socket.
    Kernel(tokio::net::TcpStream),
    /// A simulated socket.
    #[cfg(feature = "simulation")]
    Simulated(SimStream),
}

/// The receiving half of a connection.
pub enum OwnedReadHalf {
    /// A real socket.
    Kernel(tokio::net::tcp::OwnedReadHalf),
    /// A simulated socket.
    #[cfg(feature = "simulation")]
    Simulated(SimReadHalf),
}

/// The sending half of a connection; dropping it ends that direction.
pub enum OwnedWriteHalf {
    /// A real socket.
    Kernel(tokio::net::tcp::OwnedWriteHalf),
    /// A simulated socket.
    #[cfg(feature = "simulation")]
    Simulated(SimWriteHalf),
}

/// A listener.
pub enum TcpListener {
    /// A real socket.
    Kernel(tokio::net::TcpListener),
    /// A simulated socket.
    #[cfg(feature = "simulation")]
    Simulated(SimListener),
}

impl TcpStream {
    /// Splits the connection into its read and write halves.
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        match self {
            Self::Kernel(stream) => {
                let (read, write) = stream.into_split();
                (OwnedReadHalf::Kernel(read), OwnedWriteHalf::Kernel(write))
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(stream) => {
                let (read, write) = stream.into_split();
                (
                    OwnedReadHalf::Simulated(read),
                    OwnedWriteHalf::Simulated(write),
                )
            }
        }
    }
}

impl OwnedReadHalf {
    /// Returns the peer's address, if known.
    pub fn peer(&self) -> Option<std::net::IpAddr> {
        match self {
            Self::Kernel(half) => half.peer_addr().ok().map(|address| address.ip()),
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => None,
        }
    }
}

impl TcpListener {
    /// Returns the next connection and its peer's address.
    ///
    /// # Errors
    /// The OS error.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Kernel(listener) => {
                let (stream, peer) = listener.accept().await?;
                Ok((TcpStream::Kernel(stream), peer))
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(listener) => {
                let (stream, peer) = listener.accept().await;
                Ok((TcpStream::Simulated(stream), peer))
            }
        }
    }

    /// Returns the bound address.
    ///
    /// # Errors
    /// The OS error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Kernel(listener) => listener.local_addr(),
            #[cfg(feature = "simulation")]
            Self::Simulated(listener) => Ok(listener.local_addr()),
        }
    }
}

/// Forwards a call to the real or simulated socket.
macro_rules! either {
    ($socket:expr, $inner:ident => $call:expr) => {
        match $socket {
            Self::Kernel($inner) => $call,
            #[cfg(feature = "simulation")]
            Self::Simulated($inner) => $call,
        }
    };
}

macro_rules! reads {
    ($socket:ty) => {
        impl AsyncRead for $socket {
            fn poll_read(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
                buffer: &mut ReadBuf<'_>,
            ) -> Poll<io::Result<()>> {
                either!(self.get_mut(), inner => Pin::new(inner).poll_read(context, buffer))
            }
        }
    };
}

macro_rules! writes {
    ($socket:ty) => {
        impl AsyncWrite for $socket {
            fn poll_write(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
                bytes: &[u8],
            ) -> Poll<io::Result<usize>> {
                either!(self.get_mut(), inner => Pin::new(inner).poll_write(context, bytes))
            }

            fn poll_write_vectored(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
                buffers: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                either!(self.get_mut(), inner => {
                    Pin::new(inner).poll_write_vectored(context, buffers)
                })
            }

            fn is_write_vectored(&self) -> bool {
                either!(self, inner => inner.is_write_vectored())
            }

            fn poll_flush(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                either!(self.get_mut(), inner => Pin::new(inner).poll_flush(context))
            }

            fn poll_shutdown(
                self: Pin<&mut Self>,
                context: &mut Context<'_>,
            ) -> Poll<io::Result<()>> {
                either!(self.get_mut(), inner => Pin::new(inner).poll_shutdown(context))
            }
        }
    };
}

reads!(TcpStream);
writes!(TcpStream);
reads!(OwnedReadHalf);
writes!(OwnedWriteHalf);
