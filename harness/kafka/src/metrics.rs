//! Scrapes a broker's `/metrics`, and parses the Prometheus text into a map.

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use hyper::{Request, StatusCode, client::conn::http1, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

/// A longer body is an error. A broker with 500 partitions needs a tenth of this.
const BODY_BYTES_MAX: usize = 8 << 20;

/// Fetches a path from an admin listener. Fails unless a 200 response is complete in time.
pub async fn get(address: &str, path: &str, within: Duration) -> io::Result<String> {
    let fetch = async {
        let body = body_of(TcpStream::connect(address).await?, address, path).await;
        body.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    };
    let fetched = tokio::time::timeout(within, fetch).await;
    fetched.map_err(|_| io::ErrorKind::TimedOut)?
}

async fn body_of(
    stream: TcpStream,
    host: &str,
    path: &str,
) -> Result<String, Box<dyn Error + Send + Sync>> {
    let request = Request::get(path).header(header::HOST, host);
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // The task ends when the sender and the response are dropped; its errors surface in them.
    tokio::spawn(connection);
    let response = sender.send_request(request.body(String::new())?).await?;
    if response.status() != StatusCode::OK {
        return Err(format!("status {}", response.status().as_u16()).into());
    }
    let body = Limited::new(response, BODY_BYTES_MAX).collect().await?;
    Ok(String::from_utf8_lossy(&body.to_bytes()).into_owned())
}

/// Fetches `/metrics` as a map of sample name (labels included) to value.
pub async fn scrape(address: &str, within: Duration) -> io::Result<BTreeMap<String, f64>> {
    let text = get(address, "/metrics", within).await?;
    Ok(parse(&text))
}

/// Parses the Prometheus text format. Skips histogram buckets, but keeps their sums.
fn parse(text: &str) -> BTreeMap<String, f64> {
    text.lines()
        .filter(|line| !line.starts_with('#') && !line.contains("_bucket{"))
        .filter_map(|line| {
            let (name, value) = line.rsplit_once(' ')?;
            let value: f64 = value.parse().ok()?;
            value.is_finite().then(|| (name.to_owned(), value))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn samples_are_parsed_and_other_lines_skipped() {
        let text = "# HELP hw x\nhw{topic=\"t\",partition=\"0\"} 17\nfsync_bucket{le=\"1\"} 4\n\
            fsync_sum 0.25\nodd NaN\n";
        let samples = parse(text);
        assert_eq!(samples.len(), 2);
        assert_eq!(samples["hw{topic=\"t\",partition=\"0\"}"], 17.0);
        assert_eq!(samples["fsync_sum"], 0.25);
    }

    /// Fetches from a loopback listener that sends `response` and waits for the client to close.
    async fn get_from(response: &str, within: Duration) -> io::Result<String> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?.to_string();
        let serve = async {
            let (mut stream, _) = listener.accept().await?;
            let mut request = vec![stream.read_u8().await?];
            stream.write_all(response.as_bytes()).await?;
            stream.read_to_end(&mut request).await
        };
        tokio::join!(get(&address, "/metrics", within), serve).0
    }

    #[tokio::test]
    async fn only_a_complete_and_bounded_200_response_is_returned() {
        let (within, ok) = (Duration::from_secs(30), "HTTP/1.1 200 OK\r\n");
        let plain = format!("{ok}Content-Length: 3\r\n\r\na 1");
        let chunked =
            format!("{ok}Transfer-Encoding: chunked\r\n\r\n2\r\na \r\n1\r\n1\r\n0\r\n\r\n");
        for response in [&plain, &chunked] {
            assert_eq!(get_from(response, within).await.expect("ok"), "a 1");
        }
        let huge = format!("{ok}\r\n{}", "x".repeat(BODY_BYTES_MAX + 1));
        for response in ["HTTP/1.1 503 Busy\r\n\r\nno", "rubbish", &huge] {
            let error = get_from(response, within).await.expect_err("refused");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        }
        let stalled = get_from(&plain[..plain.len() - 1], Duration::from_millis(200)).await;
        assert_eq!(stalled.expect_err("late").kind(), io::ErrorKind::TimedOut);
    }
}
