//! Probes TCP connections: whether they succeed, how long they take, and whether the server
//! responds.
//!
//! A successful connect proves that packets pass both ways, but not that the process is alive,
//! because the kernel accepts on its behalf. Only a response proves that.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd;
use std::thread;
use std::time::{Duration, Instant};

use super::{Flood, Probe, ProbeResult};

/// Probes all addresses at once; the results are in the order of the addresses.
pub fn run(probe: &Probe) -> Vec<ProbeResult> {
    let timeout = Duration::from_millis(u64::from(probe.timeout_ms.max(1)));
    let say = probe.say.as_deref();
    thread::scope(|scope| {
        let start = |&to: &SocketAddrV4| scope.spawn(move || one(to, timeout, say));
        let running: Vec<_> = probe.to.iter().map(start).collect();
        running
            .into_iter()
            .map(|thread| thread.join().expect("a probe does not panic"))
            .collect()
    })
}

fn one(to: SocketAddrV4, timeout: Duration, say: Option<&str>) -> ProbeResult {
    let exchange = |stream| say.map(|say| answer(stream, timeout, say)).transpose();
    measure(to, timeout, exchange)
}

/// Connects, and runs `exchange`, which returns the time until the answer if it expects one.
fn measure(
    to: SocketAddrV4,
    timeout: Duration,
    exchange: impl FnOnce(TcpStream) -> std::io::Result<Option<Duration>>,
) -> ProbeResult {
    let mut result = ProbeResult::new(to);
    let begin = Instant::now();
    let answered = TcpStream::connect_timeout(&SocketAddr::V4(to), timeout).and_then(|stream| {
        result.connect_us = Some(begin.elapsed().as_micros() as u64);
        exchange(stream)
    });
    match answered {
        Ok(took) => result.answer_us = took.map(|took| took.as_micros() as u64),
        Err(error) => result.error = Some(ProbeResult::error_name(&error)),
    }
    result
}

fn answer(mut stream: TcpStream, timeout: Duration, say: &str) -> std::io::Result<Duration> {
    stream.set_read_timeout(Some(timeout))?;
    stream.set_write_timeout(Some(timeout))?;
    let begin = Instant::now();
    stream.write_all(say.as_bytes())?;
    let mut byte = [0];
    match stream.read(&mut byte)? {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(begin.elapsed()),
    }
}

/// The declared length of a flood's request. It is below the size that brokers reject.
const ANNOUNCED: u32 = 900 << 10;
/// The interval for polling the send queue.
const PAUSE: Duration = Duration::from_millis(1);

/// Connects and sends the beginning of one request, so that a broker waits for the rest.
/// `answer_us` is the time until the remote kernel has acknowledged every byte.
pub fn flood(order: &Flood) -> ProbeResult {
    let timeout = Duration::from_millis(u64::from(order.timeout_ms.max(1)));
    let send = |stream| until_sent(stream, order.bytes.min(ANNOUNCED), timeout).map(Some);
    measure(order.to, timeout, send)
}

fn until_sent(mut stream: TcpStream, bytes: u32, timeout: Duration) -> std::io::Result<Duration> {
    stream.set_write_timeout(Some(timeout))?;
    let begin = Instant::now();
    stream.write_all(&ANNOUNCED.to_be_bytes())?;
    stream.write_all(&vec![0; bytes as usize])?;
    loop {
        let mut unsent: libc::c_int = 0;
        // SAFETY: the descriptor is open, and TIOCOUTQ writes one integer.
        if unsafe { libc::ioctl(stream.as_raw_fd(), libc::TIOCOUTQ, &raw mut unsent) } != 0 {
            return Err(std::io::Error::last_os_error());
        }
        if unsent == 0 {
            return Ok(begin.elapsed());
        }
        if begin.elapsed() > timeout {
            return Err(ErrorKind::TimedOut.into());
        }
        thread::sleep(PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    fn local(port: u16) -> SocketAddrV4 {
        SocketAddrV4::new(Ipv4Addr::LOCALHOST, port)
    }

    #[test]
    fn tells_silence_from_refusal_from_an_answer() {
        let silent = TcpListener::bind(local(0)).unwrap();
        let speaking = TcpListener::bind(local(0)).unwrap();
        let port = |l: &TcpListener| local(l.local_addr().unwrap().port());
        let speaking_port = port(&speaking);
        // Nothing listens on a client's port, and no other test can take it.
        let client = std::net::TcpStream::connect(port(&silent)).unwrap();
        let closed_port = local(client.local_addr().unwrap().port());
        let server = thread::spawn(move || {
            let (mut stream, _) = speaking.accept().unwrap();
            let mut byte = [0];
            stream.read_exact(&mut byte).unwrap();
            stream.write_all(&byte).unwrap();
        });
        let probe = |to, timeout_ms| {
            let say = Some("x".to_owned());
            run(&Probe {
                to,
                timeout_ms,
                say,
            })
        };
        // The kernel accepts on behalf of the silent server: it connects, but gets no response.
        let silence = &probe(vec![port(&silent)], 200)[0];
        assert!(silence.connect_us.is_some() && silence.answer_us.is_none());
        assert_eq!(silence.error.as_deref(), Some("timeout"));

        let [answer, refusal] = &probe(vec![speaking_port, closed_port], 60_000)[..] else {
            panic!("each address has one result");
        };
        server.join().unwrap();
        assert!(answer.answer_us.is_some() && answer.error.is_none());
        assert!(refusal.connect_us.is_none());
        assert_eq!(refusal.error.as_deref(), Some("refused"));
    }
}
