//! A broker with a fetch quota: consumers wait out the throttle time, and the verdict mentions it.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, FetchResponse};
use kafka_protocol::protocol::{Decodable as _, Encodable as _};

use crate::support::{assert_exit, stored};
use crate::verdicts::{Broker, SMALL};

/// Longer than a consumer waits for a broker that does not throttle it.
const THROTTLED_FOR: Duration = Duration::from_secs(22);

pub fn read_frame(from: &mut TcpStream) -> io::Result<Bytes> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    from.read_exact(&mut frame)?;
    Ok(frame.into())
}

pub fn write_frame(to: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    let length = u32::try_from(frame.len()).expect("a frame").to_be_bytes();
    to.write_all(&[&length, frame].concat())
}

/// As Kafka does over its quota: no records, and a throttle time.
fn throttled(version: i16, response: &Bytes) -> Bytes {
    let header = if version >= 12 { 5 } else { 4 };
    let mut fetch = FetchResponse::decode(&mut response.slice(header..), version).expect("a fetch");
    fetch.throttle_time_ms = 500;
    fetch.responses.clear();
    let mut frame = BytesMut::from(&response[..header]);
    fetch.encode(&mut frame, version).expect("it was decoded");
    frame.freeze()
}

/// Proxies one connection, a request at a time. The quota applies from the first fetch.
fn carry(mut client: TcpStream, port: u16, first: &Mutex<Option<Instant>>) -> io::Result<()> {
    let mut broker = TcpStream::connect(("127.0.0.1", port))?;
    loop {
        let request = read_frame(&mut client)?;
        write_frame(&mut broker, &request)?;
        let mut response = read_frame(&mut broker)?;
        let number = |at: usize| i16::from_be_bytes([request[at], request[at + 1]]);
        if number(0) == ApiKey::Fetch as i16 {
            let first = *first
                .lock()
                .expect("a lock")
                .get_or_insert_with(Instant::now);
            if first.elapsed() < THROTTLED_FOR {
                response = throttled(number(2), &response);
                std::thread::sleep(Duration::from_millis(500)); // the pause of a throttled poll
            }
        }
        write_frame(&mut client, &response)?;
    }
}

#[test]
fn a_fetch_quota_is_waited_for_and_recorded() {
    let proxy = TcpListener::bind("127.0.0.1:0").expect("a port");
    let broker = Broker::start(&format!(
        "--client-advertised={}",
        proxy.local_addr().expect("bound")
    ));
    let (port, first) = (broker.port, Arc::new(Mutex::new(None)));
    std::thread::spawn(move || {
        for client in proxy.incoming().flatten() {
            let first = first.clone();
            std::thread::spawn(move || carry(client, port, &first));
        }
    });
    assert_exit(&broker.run(SMALL), 0, "throttled Fetch requests");
    let notes = stored(&broker.out(), "verdict.json")["notes"].to_string();
    assert!(notes.contains("because of a quota"), "{notes}");
}
