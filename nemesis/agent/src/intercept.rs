//! Passes other brokers' connections to a port of this node through a proxy in the holder.
//!
//! A TPROXY rule hands new connections to the proxy's socket without rewriting any packet, so the
//! rules of other faults still match them. Established connections are reset, so that they return
//! through the proxy. After the fault the proxy forwards them unchanged, so that a later fault need
//! not reset them, and new ones bypass it.
//!
//! The proxy itself is part of the harness, which registers it with [`provide`].

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::sync::OnceLock;
use std::thread;
use std::time::Duration;

use nix::sys::socket::{setsockopt, sockopt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::disk::PointReport;
use super::disk::objects::HttpPoints;
use super::fetches::{Fetches, FollowerFetches};
use super::nft::{Hook, Rule, Rules, Test, Verdict};
use super::{AgentReply, RuleStatus, connections, write_line};

/// The [`RuleStatus::what`] of the counter of requests that a fault could have affected.
pub const SEEN: &str = "requests seen";
/// The same for those that it did affect.
pub const HIT: &str = "requests affected";
/// The beginning of that of a rule which resets an established connection.
pub const RESET: &str = "reset";
/// The code with which a proxy's refusal ends if an HTTP fault is aimed at another protocol.
pub const NOT_HTTP: &str = "(NOT_HTTP)";

const SOCKET: &[u8] = b"nemesis-agent.proxy";
const LINE_BYTES_MAX: u64 = 8 << 20;
/// Longer than the proxy takes to check a port.
const TIMEOUT: Duration = Duration::from_secs(8);

/// See [`crate::AgentCommand::Intercept`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, clap::Args)]
#[non_exhaustive]
pub struct Intercept {
    /// The fault's name
    #[arg(long)]
    pub tag: String,
    /// The listener of this node that receives the requests
    #[arg(long)]
    pub at: SocketAddrV4,
    /// The nodes that send them
    #[arg(long = "peer", value_delimiter = ',', required = true)]
    pub peers: Vec<Ipv4Addr>,
    /// The fault in JSON, as in a schedule
    #[arg(long)]
    pub fault: String,
}

impl Intercept {
    /// Describes the command.
    pub fn new(tag: String, at: SocketAddrV4, peers: Vec<Ipv4Addr>, fault: String) -> Self {
        Self {
            tag,
            at,
            peers,
            fault,
        }
    }
}

/// A Kafka or HTTP proxy that forwards each connection to the address that it was meant for.
pub trait Proxy: Send {
    /// Activates a fault, or says why the listener cannot have it.
    fn begin(&mut self, command: &Intercept) -> Result<(), String>;

    /// Ends one fault, or all.
    fn end(&mut self, tag: Option<&str>);

    /// The counters [`SEEN`] and [`HIT`] of each active fault.
    fn counters(&self) -> Vec<RuleStatus>;

    /// The senders of the connections that pass through it.
    fn senders(&self) -> Vec<SocketAddrV4> {
        Vec::new()
    }

    /// The followers' fetches in the topics with these names or ids. An HTTP proxy sees none.
    fn fetches(&self, _topics: &[String]) -> Vec<FollowerFetches> {
        Vec::new()
    }

    /// Executes a request about the points of HTTP requests. A Kafka proxy has none.
    fn points(&self, _: HttpPoints) -> PointReport {
        PointReport::default()
    }
}

/// Starts a proxy on a listening socket.
pub type StartProxy = fn(TcpListener) -> io::Result<Box<dyn Proxy>>;

static START_PROXY: OnceLock<StartProxy> = OnceLock::new();

/// Registers the proxy of this program. It must precede the start of the holder.
pub fn provide(start: StartProxy) {
    START_PROXY.get_or_init(|| start);
}

#[derive(Serialize, Deserialize)]
enum Request {
    Begin(Intercept),
    End(Option<String>),
    Count,
    Points(HttpPoints),
    Fetches(Fetches),
}

#[derive(Default, Serialize, Deserialize)]
struct Response {
    error: Option<String>,
    /// The proxy's port on the loopback interface.
    port: u16,
    counters: Vec<RuleStatus>,
    #[serde(default)]
    senders: Vec<SocketAddrV4>,
    #[serde(default)]
    points: PointReport,
    #[serde(default)]
    fetches: Vec<FollowerFetches>,
}

/// Serves requests on a thread of the holder. The proxy starts with the first fault.
pub(crate) fn listen() -> io::Result<()> {
    let Some(&start) = START_PROXY.get() else {
        return Ok(());
    };
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(SOCKET)?)?;
    let serve = move || {
        let mut running = None;
        for stream in listener.incoming().flatten() {
            let response = receive(&stream).and_then(|it| execute(it, &mut running, start));
            let response = response.unwrap_or_else(|error| Response {
                error: Some(error.to_string()),
                ..Response::default()
            });
            // A caller that has disconnected needs no response.
            let _ = send(&stream, &response);
        }
    };
    thread::Builder::new().spawn(serve).map(drop)
}

fn execute(
    request: Request,
    running: &mut Option<(u16, Box<dyn Proxy>)>,
    start: StartProxy,
) -> io::Result<Response> {
    if running.is_none() && matches!(request, Request::Begin(_)) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        setsockopt(&listener, sockopt::IpTransparent, &true)?;
        *running = Some((listener.local_addr()?.port(), start(listener)?));
    }
    let Some((port, proxy)) = running else {
        return Ok(Response::default());
    };
    let mut points = PointReport::default();
    let mut fetches = Vec::new();
    match request {
        Request::Begin(command) => proxy.begin(&command).map_err(io::Error::other)?,
        Request::End(tag) => proxy.end(tag.as_deref()),
        Request::Count => {}
        Request::Points(command) => points = proxy.points(command),
        Request::Fetches(request) => fetches = proxy.fetches(&request.topics),
    }
    Ok(Response {
        error: None,
        port: *port,
        counters: proxy.counters(),
        senders: proxy.senders(),
        points,
        fetches,
    })
}

fn send(stream: &UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.set_write_timeout(Some(TIMEOUT))?;
    write_line(stream, message)
}

fn receive<T: DeserializeOwned>(stream: &UnixStream) -> io::Result<T> {
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut line = String::new();
    BufReader::new(stream.take(LINE_BYTES_MAX)).read_line(&mut line)?;
    Ok(serde_json::from_str(&line)?)
}

/// `None` if this network namespace has no proxy.
fn ask(request: &Request) -> io::Result<Option<Response>> {
    let stream = match UnixStream::connect_addr(&SocketAddr::from_abstract_name(SOCKET)?) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return Ok(None),
        connected => connected?,
    };
    send(&stream, request)?;
    let response: Response = receive(&stream)?;
    match response.error {
        Some(why) => Err(io::Error::other(why)),
        None => Ok(Some(response)),
    }
}

/// Activates the fault and installs its rules. After an error, nothing has changed.
pub(crate) fn begin(command: &Intercept) -> io::Result<()> {
    let mut kernel = Rules::open()?;
    // A repetition would reset the connections that the proxy now has.
    if kernel.status()?.iter().any(|rule| rule.tag == command.tag) {
        return Ok(());
    }
    let established = connections::connections(&[command.at.port()], &command.peers)?;
    let Some(response) = ask(&Request::Begin(command.clone()))? else {
        let why = "this node's agent has no proxy; use the harness binary as the agent";
        return Err(io::Error::other(why));
    };
    let senders = established.into_iter().map(|(_, sender)| sender);
    let senders = senders.filter(|sender| !response.senders.contains(sender));
    let Err(error) = kernel.install(&command.tag, &rules(command, response.port, senders)) else {
        return Ok(());
    };
    end(Some(&command.tag))?;
    Err(match error.kind() {
        io::ErrorKind::NotFound => io::Error::other("the kernel lacks the module nft_tproxy"),
        _ => error,
    })
}

fn rules(
    command: &Intercept,
    proxy: u16,
    established: impl Iterator<Item = SocketAddrV4>,
) -> Vec<Rule> {
    let at = command.at;
    let receiver = [
        Test::Destination(*at.ip()),
        Test::DestinationPort(at.port()),
    ];
    let rule = |what, hook, verdict, sender: &[Test]| Rule {
        tag: command.tag.clone(),
        what,
        hook,
        tests: [sender, &receiver].concat(),
        verdict,
    };
    let new = command.peers.iter().map(|peer| {
        let what = format!("proxy from {peer} to {at}");
        let sender = [Test::Source(*peer)];
        rule(what, Hook::Prerouting, Verdict::Proxy(proxy), &sender)
    });
    let old = established.map(|from| {
        let sender = [Test::Source(*from.ip()), Test::SourcePort(from.port())];
        let what = format!("{RESET} from {from} to {at}");
        rule(what, Hook::Input, Verdict::Reset, &sender)
    });
    new.chain(old).collect()
}

/// Ends one fault in the proxy, or all.
pub(crate) fn end(tag: Option<&str>) -> io::Result<()> {
    ask(&Request::End(tag.map(str::to_owned))).map(drop)
}

/// Passes a request about points to the proxy. Without one, no point has occurred.
pub(crate) fn points(command: &HttpPoints) -> io::Result<AgentReply> {
    let response = ask(&Request::Points(command.clone()))?.unwrap_or_default();
    Ok(AgentReply::reporting(response.points))
}

/// Asks the proxy for the followers' fetches. Without one, none has been seen.
pub(crate) fn fetches(request: &Fetches) -> io::Result<AgentReply> {
    let response = ask(&Request::Fetches(request.clone()))?.unwrap_or_default();
    Ok(AgentReply::reporting(response.fetches))
}

/// The counters of the faults that are active in the proxy.
pub(crate) fn counters() -> io::Result<Vec<RuleStatus>> {
    Ok(ask(&Request::Count)?.unwrap_or_default().counters)
}
