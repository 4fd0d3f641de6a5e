//! The probe of the runtimes that have no agent process.

use std::io;
use std::net::SocketAddrV4;
use std::time::Duration;

use nemesis_core::agent::ProbeResult;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

/// The result for a port on which nothing listens.
pub fn refused(to: SocketAddrV4) -> ProbeResult {
    ProbeResult {
        error: Some("refused".to_owned()),
        ..ProbeResult::new(to)
    }
}

/// Times `connect` and, if there is a request, the first byte of its response.
pub async fn measure<S: AsyncRead + AsyncWrite + Unpin>(
    to: SocketAddrV4,
    connect: impl Future<Output = Result<S, String>>,
    request: Option<&str>,
    limit: Duration,
) -> ProbeResult {
    let mut result = ProbeResult::new(to);
    let probe = async {
        let began = Instant::now();
        let mut stream = connect.await?;
        result.connect_us = Some(micros(began));
        if let Some(request) = request {
            let sent = Instant::now();
            let exchange = async {
                stream.write_all(request.as_bytes()).await?;
                stream.read_u8().await
            };
            let response = timeout(limit, exchange).await;
            let response = response.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed)));
            response.map_err(|error| ProbeResult::error_name(&error))?;
            result.answer_us = Some(micros(sent));
        }
        Ok(())
    };
    result.error = probe.await.err();
    result
}

pub fn micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}
