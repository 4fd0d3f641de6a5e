//! The agent beside a container that the harness did not create.
//!
//! * `sidecar` is `hold` for a network namespace that outlives it. It removes all rules when it
//!   starts, and when its standard input ends, which the engine does when the harness dies.
//! * `survey` and `survey-kafka` print the namespace's sockets as a [`Survey`].
//! * `written-files` prints each [`WrittenFile`] of the processes that it can see.

use std::ffi::OsString;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpStream};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use super::host::WrittenFile;
use super::nft::Rules;
use super::{connections, hold, host};

/// The line that `sidecar` prints when it accepts commands.
pub const READY: &str = "ready";
/// `TCP_LISTEN`
const LISTEN: &str = "0A";
/// ApiVersions v0, with the correlation id 1 and an empty client id.
const API_VERSIONS: &[u8] = b"\0\0\0\x0a\0\x12\0\0\0\0\0\x01\0\0";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// The TCP sockets of a network namespace, without those on loopback addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Survey {
    /// Each listening port, with the Kafka API keys that it advertises, if it was asked.
    pub listeners: Vec<(u16, Vec<i16>)>,
    /// The local and remote address of each established connection.
    pub connections: Vec<(SocketAddrV4, SocketAddrV4)>,
}

/// Runs one of this module's commands; `None` if `arguments` name another.
pub(crate) fn main(arguments: &[OsString]) -> Option<ExitCode> {
    let done = match arguments.get(1)?.to_str()? {
        "sidecar" => hold_until_end_of_input(),
        "survey" => print_survey(false),
        "survey-kafka" => print_survey(true),
        "written-files" => {
            let mut files = Vec::from_iter(host::processes().flat_map(host::written_files));
            files.extend(host::files_in_memory());
            writeln!(io::stdout(), "{}", serde_json::json!(files))
        }
        _ => return None,
    };
    if let Err(error) = &done {
        println!("{error}");
    }
    Some(ExitCode::from(u8::from(done.is_err())))
}

fn remove_rules() -> io::Result<()> {
    Rules::open()?.remove_all()
}

fn hold_until_end_of_input() -> io::Result<()> {
    // A thread that starts here inherits the blocked signals.
    hold::run(|| {
        thread::spawn(|| {
            match remove_rules() {
                Ok(()) => println!("{READY}"),
                Err(error) => println!("nftables: {error}"),
            }
            // An error ends the input too.
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
            std::process::exit(i32::from(remove_rules().is_err()));
        });
    })?;
    remove_rules()
}

fn print_survey(ask: bool) -> io::Result<()> {
    println!("{}", serde_json::json!(survey(ask, |_| true)?));
    Ok(())
}

/// Surveys the listeners whose ports are wanted. With `ask`, each is asked for its Kafka APIs.
pub(crate) fn survey(ask: bool, is_wanted: impl Fn(u16) -> bool) -> io::Result<Survey> {
    let table = connections::table()?;
    let sockets = connections::in_state(&table, LISTEN).into_iter();
    let mut addresses = Vec::from_iter(sockets.map(|(local, _)| local));
    addresses.retain(|at| !at.ip().is_loopback() && *at.ip() != Ipv4Addr::new(0, 0, 0, 1));
    addresses.retain(|at| is_wanted(at.port()));
    addresses.sort_unstable_by_key(SocketAddrV4::port);
    addresses.dedup_by_key(|at| at.port());
    let listeners = thread::scope(|scope| {
        let keys = move |at| ask.then(|| api_keys(at).ok()).flatten().unwrap_or_default();
        let each = |&at: &SocketAddrV4| scope.spawn(move || (at.port(), keys(at)));
        let asked = Vec::from_iter(addresses.iter().map(each));
        asked.into_iter().filter_map(|it| it.join().ok()).collect()
    });
    let mut connections = connections::parse(&table);
    connections.retain(|(_, remote)| !remote.ip().is_loopback());
    Ok(Survey {
        listeners,
        connections,
    })
}

/// The API keys of a plaintext Kafka listener. Fails for any other protocol.
fn api_keys(at: SocketAddrV4) -> io::Result<Vec<i16>> {
    let mut stream = TcpStream::connect_timeout(&at.into(), RESPONSE_TIMEOUT)?;
    stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    stream.write_all(API_VERSIONS)?;
    // The size, the correlation id, the error code and the number of APIs.
    let mut head = [0; 14];
    stream.read_exact(&mut head)?;
    if head[4..13] != [0, 0, 0, 1, 0, 0, 0, 0, 0] {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut rows = vec![0; usize::from(head[13]) * 6];
    stream.read_exact(&mut rows)?;
    let key = |row: &[u8]| i16::from_be_bytes([row[0], row[1]]);
    Ok(rows.chunks(6).map(key).collect())
}
