//! What the probes of runtimes without an agent's process have in common.

use std::io;
use std::time::Duration;

use nemesis::agent::ProbeResult;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, timeout};

/// Sends a request over a probe's connection, and notes when the first byte came back, or why not.
pub async fn ask(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
    limit: Duration,
    result: &mut ProbeResult,
) {
    let asked = Instant::now();
    let answer = async {
        stream.write_all(request.as_bytes()).await?;
        stream.read_u8().await
    };
    let answered = timeout(limit, answer).await;
    match answered.unwrap_or_else(|elapsed| Err(io::Error::from(elapsed))) {
        Ok(_) => result.answer_us = Some(micros(asked)),
        Err(error) => result.error = Some(ProbeResult::error_name(&error)),
    }
}

/// Microseconds since then.
pub fn micros(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_micros()).unwrap_or(u64::MAX)
}
