//! The proxy in a node's agent, which has no async runtime of its own. The first fault that the
//! node can have decides whether it is one for Kafka or for HTTP.

use std::io;
use std::net::SocketAddrV4;

use broker_runtime::net::TcpListener;
use nemesis_core::agent::RuleStatus;
use nemesis_core::agent::disk::PointReport;
use nemesis_core::agent::disk::objects::HttpPoints;
use nemesis_core::agent::fetches::FollowerFetches;
use nemesis_core::agent::intercept::{Intercept, Proxy};
use nemesis_core::http::HttpFault;
use tokio::runtime::{Builder, Runtime};

use crate::http::{self, HttpProxy};
use crate::wire::peers::{self, PeerProxy};

struct InAgent {
    /// Until a proxy takes it.
    listener: Option<tokio::net::TcpListener>,
    kafka: Option<PeerProxy>,
    http: Option<HttpProxy>,
    runtime: Runtime,
}

/// Starts it; see [`nemesis_core::agent::intercept::provide`].
pub fn start(listener: std::net::TcpListener) -> io::Result<Box<dyn Proxy>> {
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()?;
    listener.set_nonblocking(true)?;
    let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
    Ok(Box::new(InAgent {
        listener: Some(listener),
        kafka: None,
        http: None,
        runtime,
    }))
}

impl Proxy for InAgent {
    fn begin(&mut self, command: &Intercept) -> Result<(), String> {
        let (at, failed) = (command.at.into(), |it: io::Error| it.to_string());
        let taken = "this node's proxy already serves another protocol";
        self.runtime.block_on(async {
            if let Ok(fault) = serde_json::from_str::<HttpFault>(&command.fault) {
                http::check_protocol(at).await?;
                if let Some(listener) = self.listener.take() {
                    self.http = Some(HttpProxy::on(listener, None).map_err(failed)?);
                }
                self.http.as_ref().ok_or(taken)?.begin(&command.tag, fault);
                return Ok(());
            }
            peers::check_protocol(at).await?;
            if let Some(listener) = self.listener.take() {
                let proxy = PeerProxy::on(TcpListener::Kernel(listener), None);
                self.kafka = Some(proxy.map_err(failed)?);
            }
            self.kafka.as_ref().ok_or(taken)?.begin(command)
        })
    }

    fn end(&mut self, tag: Option<&str>) {
        self.kafka.iter().for_each(|it| it.end(tag));
        self.http.iter().for_each(|it| it.end(tag));
    }

    fn counters(&self) -> Vec<RuleStatus> {
        let kafka = self.kafka.iter().flat_map(PeerProxy::counters);
        let http = self.http.iter().flat_map(|it| peers::as_rules(it.status()));
        kafka.chain(http).collect()
    }

    fn senders(&self) -> Vec<SocketAddrV4> {
        let kafka = self.kafka.iter().flat_map(PeerProxy::senders);
        kafka
            .chain(self.http.iter().flat_map(HttpProxy::senders))
            .collect()
    }

    fn fetches(&self, topics: &[String]) -> Vec<FollowerFetches> {
        let fetches = self.kafka.as_ref().map(|proxy| proxy.fetches(topics));
        fetches.unwrap_or_default()
    }

    fn points(&self, command: HttpPoints) -> PointReport {
        let report = self.http.as_ref().map(|proxy| proxy.points(command));
        report.unwrap_or_default()
    }
}
