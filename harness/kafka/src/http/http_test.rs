//! The proxy between a client and a service that both write HTTP by hand.

use nemesis_core::http::HttpRequests;
use tokio::sync::mpsc;

use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\nETag: \"1\"\r\nContent-Length: 8\r\n\r\n01234567";
const GET: &str = "GET /b/0.log HTTP/1.1\r\nHost: s3\r\n\r\n";

/// An upload of eight bytes, with what a signature covers in an unusual form.
fn put(path: &str, body: &str) -> String {
    format!(
        "PUT {path}?x-id=Put&a=%2f+ HTTP/1.1\r\nHost: s3:8333\r\nX-AMZ-date: 1\r\nAuthorization: \
         AWS4-HMAC-SHA256 Signature=a,  b\r\nContent-Length: 8\r\n\r\n{body}"
    )
}

struct Stage {
    proxy: HttpProxy,
    address: SocketAddr,
    /// What each of the service's connections has received, up to a whole request or its end.
    received: mpsc::UnboundedReceiver<String>,
}

/// Reads one message, whose body has eight bytes if it has any, or as much as arrives.
async fn message(stream: &mut TcpStream) -> String {
    let mut text = String::new();
    while let Ok(byte) = stream.read_u8().await {
        text.push(byte.into());
        let length = if text.contains("Length: 8") { 8 } else { 0 };
        if text
            .split_once("\r\n\r\n")
            .is_some_and(|it| it.1.len() == length)
        {
            break;
        }
    }
    text
}

impl Stage {
    async fn with(effect: HttpEffect) -> Self {
        let bind = || TcpListener::bind("127.0.0.1:0");
        let (service, front) = (bind().await.unwrap(), bind().await.unwrap());
        let (address, behind) = (front.local_addr().unwrap(), service.local_addr().ok());
        let (seen, received) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = service.accept().await {
                let seen = seen.clone();
                tokio::spawn(async move {
                    let request = message(&mut stream).await;
                    if !request.is_empty() && seen.send(request).is_ok() {
                        let _ = stream.write_all(OK.as_bytes()).await;
                        // Closing first would make the proxy announce that in its response.
                        message(&mut stream).await;
                    }
                });
            }
        });
        let (proxy, mut requests) = (
            HttpProxy::on(front, behind).unwrap(),
            HttpRequests::new(100),
        );
        requests.path = Some("*.log".to_owned());
        proxy.begin("f1", HttpFault::new(requests, effect));
        Self {
            proxy,
            address,
            received,
        }
    }

    async fn send(&self, request: &str) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn exchange(&self, request: &str) -> String {
        message(&mut self.send(request).await).await
    }

    async fn next(&mut self) -> String {
        self.received.recv().await.unwrap()
    }

    fn hits(&self) -> u64 {
        self.proxy.status()[0].hit
    }
}

#[tokio::test]
async fn other_requests_and_other_protocols_pass_byte_for_byte() {
    let mut stage = Stage::with(HttpEffect::CutBody).await;
    for request in [&put("/b/../0.index", "abcdefgh"), "PRI * HTTP/2.0\r\n\r\n"] {
        assert_eq!(stage.exchange(request).await, OK);
        assert_eq!(stage.next().await, request);
    }
    assert_eq!(stage.proxy.status()[0].seen, 0);
}

#[tokio::test]
async fn a_refused_request_does_not_reach_the_service() {
    let mut stage = Stage::with(HttpEffect::Error { status: 503 }).await;
    let response = stage.exchange(&put("/0.log", "refused.")).await;
    assert!(response.starts_with("HTTP/1.1 503"), "{response}");
    assert_eq!(stage.hits(), 1);
    stage.proxy.end(Some("f1"));
    assert_eq!(stage.exchange(GET).await, OK);
    assert_eq!(stage.next().await, GET);
}

#[tokio::test]
async fn a_request_whose_response_is_dropped_has_taken_effect() {
    let mut stage = Stage::with(HttpEffect::DropResponse).await;
    assert_eq!(stage.exchange(&put("/0.log", "abcdefgh")).await, "");
    assert_eq!(
        (stage.next().await, stage.hits()),
        (put("/0.log", "abcdefgh"), 1)
    );
}

#[tokio::test]
async fn a_delayed_request_lands_after_its_retry_or_when_the_fault_ends() {
    let mut stage = Stage::with(HttpEffect::DelayRequest { delay_ms: 0 }).await;
    let [first, retry] = ["original", "repeated"].map(|it| put("/0.log", it));
    assert_eq!(stage.exchange(&first).await, "");
    assert_eq!(stage.exchange(&retry).await, OK);
    assert_eq!(
        [stage.next().await, stage.next().await],
        [retry, first.clone()]
    );
    assert_eq!(stage.exchange(&first).await, "");
    stage.proxy.end(None);
    assert_eq!(timeout(RETRY_WITHIN / 2, stage.next()).await, Ok(first));
}

#[tokio::test]
async fn a_cut_body_ends_part_way_in_either_direction() {
    let mut stage = Stage::with(HttpEffect::CutBody).await;
    assert_eq!(stage.exchange(&put("/0.log", "abcdefgh")).await, "");
    assert_eq!(stage.next().await, put("/0.log", "abcd"));
    assert_eq!(stage.exchange(GET).await, OK.trim_end_matches("4567"));
    assert_eq!(stage.hits(), 2);
}

#[tokio::test]
async fn a_slow_body_goes_on_when_the_fault_ends() {
    let stage = Stage::with(HttpEffect::SlowBody { delay_ms: u32::MAX }).await;
    let (mut stream, mut response) = (stage.send(GET).await, vec![0; OK.len()]);
    let (start, rest) = response.split_at_mut(OK.len() - 4);
    stream.read_exact(start).await.unwrap();
    assert!(stream.try_read(rest).is_err());
    stage.proxy.end(None);
    stream.read_exact(rest).await.unwrap();
    assert_eq!(response, OK.as_bytes());
}

#[tokio::test]
async fn a_port_in_another_protocol_is_refused() {
    let service = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = service.local_addr().unwrap();
    let (checked, _) = tokio::join!(check_protocol(address), async {
        drop(service.accept().await)
    });
    assert!(checked.unwrap_err().ends_with(NOT_HTTP));
    let stage = Stage::with(HttpEffect::CutBody).await;
    assert_eq!(check_protocol(stage.address).await, Ok(()));
}

/// A service that gives each connection the response for the first bytes that it has sent.
async fn responding(response: fn(&[u8]) -> &'static [u8]) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = [0; 500];
            let length = stream.read(&mut request).await.unwrap();
            stream
                .write_all(response(&request[..length]))
                .await
                .unwrap();
            tokio::spawn(async move { stream.read_to_end(&mut Vec::new()).await });
        }
    });
    address
}

#[tokio::test]
async fn a_tls_port_that_refuses_in_plaintext_is_left_alone() {
    const REFUSAL: &[u8] = b"HTTP/1.0 400 Bad Request\r\n\r\n";
    let tls = responding(|request| match request[0] {
        0x16 => b"\x15\x03\x01\x00\x02\x02\x32",
        _ => REFUSAL,
    });
    let why = check_protocol(tls.await).await.unwrap_err();
    assert!(why.contains("speaks TLS"), "{why}");
    assert_eq!(check_protocol(responding(|_| REFUSAL).await).await, Ok(()));
}

#[tokio::test]
async fn a_client_that_waits_for_continue_gets_the_early_refusal_of_the_service() {
    let service = responding(|_| b"HTTP/1.1 412 Precondition Failed\r\nContent-Length: 0\r\n\r\n");
    let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(front.local_addr().unwrap())
        .await
        .unwrap();
    let _proxy = HttpProxy::on(front, Some(service.await)).unwrap();
    let head =
        "PUT /0.log HTTP/1.1\r\nHost: s3\r\nExpect: 100-continue\r\nContent-Length: 8\r\n\r\n";
    client.write_all(head.as_bytes()).await.unwrap();
    let response = message(&mut client).await;
    assert!(response.starts_with("HTTP/1.1 412"), "{response}");
}
