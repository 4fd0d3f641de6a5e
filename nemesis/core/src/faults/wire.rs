//! Faults of requests and responses, which the Kafka proxy drops, delays, duplicates or replaces.
//!
//! The fault is active when the proxy has affected at least one message, and skipped if it has
//! affected none: within a few seconds for Produce and Fetch, and otherwise by its end. It is
//! healed when the proxy no longer has the fault and the client port accepts connections.

use std::sync::Mutex;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;
use rand::Rng;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::definition::{Behavior, Definition, InAll, Nesting, Runtimes};
use super::intercept::{InterceptEffect, affected, to_json};
use super::register::Parameter;
use super::{Action, FaultKind, Wire};
use crate::capability::Capability;
use crate::clients::Client;
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Effect, Failure, Measured, lock, with_timeout};
use crate::fault_effect::FaultEffect;
use crate::node::{Listener, NodeId};
use crate::shape::Target;
use crate::wire::{InjectedError, Request, WireCommand, WireFault, WireStatus};

pub(super) const DROP_RESPONSE: Definition = Definition {
    name: "drop-response",
    about: "a broker handles a request, but the response and the connection are lost",
    effects: &[FaultEffect::Requests],
    needs: &[Capability::KafkaProxy],
    can_be_chained: true,
    nesting: Nesting::Outer,
    in_all: InAll::NotSimulated,
    runtimes: Runtimes::managed(
        "exact: a Kafka proxy between the clients and the broker acts on single requests",
    )
    .external(Runtimes::PROXY)
    .sim("the same proxy, on the simulated network"),
    draw: |draw| draw_action(draw, FaultKind::DropResponse),
    ..Definition::BASE
};

pub(super) const DELAY_RESPONSE: Definition = Definition {
    name: "delay-response",
    about: "a broker handles a request, and the response is delayed",
    draw: |draw| draw_action(draw, FaultKind::DelayResponse),
    ..DROP_RESPONSE
};

pub(super) const DUPLICATE_REQUEST: Definition = Definition {
    name: "duplicate-request",
    about: "a request reaches a broker twice, at once or after other requests",
    draw: |draw| draw_action(draw, FaultKind::DuplicateRequest),
    ..DROP_RESPONSE
};

pub(super) const DELAY_REQUEST: Definition = Definition {
    name: "delay-request",
    about: "a request reaches the broker late, after its connection was closed",
    draw: |draw| draw_action(draw, FaultKind::DelayRequest),
    ..DROP_RESPONSE
};

pub(super) const ERROR_CODE: Definition = Definition {
    name: "error-code",
    about: "requests get a retriable error, whether or not the broker handles them",
    draw: |draw| draw_action(draw, FaultKind::ErrorCode),
    ..DROP_RESPONSE
};

pub(super) const STALE_METADATA: Definition = Definition {
    name: "stale-metadata",
    about: "clients get stale Metadata responses, with old leaders",
    draw: |draw| draw_action(draw, FaultKind::StaleMetadata),
    ..DROP_RESPONSE
};

pub(super) const ONE_CLIENT: Definition = Definition {
    name: "one-client",
    about: "cuts one client off from one broker, which all other clients still reach",
    effects: &[FaultEffect::Requests, FaultEffect::Clients],
    needs: &[Capability::KafkaProxy, Capability::ClientIds],
    runtimes: Runtimes::managed(
        "fair: the Kafka proxy holds requests and responses; connecting appears to succeed, and \
         held data arrives at once after healing",
    )
    .external(Runtimes::PROXY),
    draw: |draw| draw_action(draw, FaultKind::OneClient),
    ..DROP_RESPONSE
};

/// Clients that use a broker send it a request within this time.
const TRAFFIC_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

fn draw_action(draw: &mut Draw, kind: FaultKind) -> Action {
    let target = draw.target();
    let partition = match target {
        Target::Leader { partition } => Some(partition),
        _ => None,
    };
    let wire = WireFault::draw_of_kind(kind, partition, &mut draw.rng);
    assert_eq!(wire.fault_kind(), kind, "each kind of the wire has a draw");
    // Clients get metadata from any broker, so they would soon bypass a single stale one.
    let target = (kind != FaultKind::StaleMetadata).then_some(target);
    Action::Wire { target, wire }
}

impl WireFault {
    /// Returns the fault kind.
    pub fn fault_kind(self) -> FaultKind {
        match self {
            Self::DropResponse { .. } => FaultKind::DropResponse,
            Self::DelayResponse { .. } => FaultKind::DelayResponse,
            Self::DuplicateRequest { .. } => FaultKind::DuplicateRequest,
            Self::DelayRequest { .. } => FaultKind::DelayRequest,
            Self::ErrorCode { .. } => FaultKind::ErrorCode,
            Self::StaleMetadata => FaultKind::StaleMetadata,
            Self::OneClient { .. } => FaultKind::OneClient,
        }
    }

    /// Draws a fault of a wire kind. `partition` is set if the target is that partition's leader.
    /// Any other kind yields [`WireFault::StaleMetadata`].
    pub(crate) fn draw_of_kind(
        kind: FaultKind,
        partition: Option<u32>,
        rng: &mut impl Rng,
    ) -> Self {
        match kind {
            FaultKind::DropResponse => Self::DropResponse {
                request: Request::draw(rng),
                percent: rng.random_range(5..=20),
                linger_ms: rng.random_range(20..=200),
            },
            FaultKind::DelayResponse => Self::DelayResponse {
                request: Request::draw(rng),
                percent: rng.random_range(10..=50),
                delay_ms: rng.random_range(50..=800),
            },
            FaultKind::DuplicateRequest => Self::DuplicateRequest {
                request: Request::Produce,
                percent: rng.random_range(20..=60),
                behind: rng.random_range(0..=4),
            },
            FaultKind::DelayRequest => Self::DelayRequest {
                request: Request::Produce,
                percent: rng.random_range(3..=10),
                delay_ms: rng.random_range(50..=1_500),
            },
            FaultKind::ErrorCode => {
                let request = Request::draw(rng);
                let error = match (request, rng.random_range(0..3)) {
                    // A fetch has no side effects, so it does not matter whether the broker handled
                    // it.
                    (Request::Fetch, _) | (Request::Produce, 0) => InjectedError::NotLeader,
                    (Request::Produce, 1) => InjectedError::TimedOut,
                    _ => InjectedError::TooFewReplicas,
                };
                let one = rng.random();
                Self::ErrorCode {
                    request,
                    percent: rng.random_range(20..=60),
                    partition: partition.filter(|_| one),
                    error,
                }
            }
            FaultKind::OneClient => Self::OneClient {
                client: Client::draw(rng),
            },
            _ => Self::StaleMetadata,
        }
    }

    /// Describes it, without its kind.
    pub fn describe(self) -> String {
        let share = self
            .share()
            .map(|(request, percent)| format!("{percent} % of {request}"));
        let share = share.unwrap_or_default();
        match self {
            Self::DropResponse { linger_ms, .. } => {
                format!("{share} responses lost, reset {linger_ms} ms later")
            }
            Self::DelayResponse { delay_ms, .. } => format!("{share} responses {delay_ms} ms late"),
            Self::DuplicateRequest { behind, .. } => {
                format!("{share} requests twice, up to {behind} others between")
            }
            Self::DelayRequest { delay_ms, .. } => {
                format!("{share} requests cut off, and {delay_ms} ms late")
            }
            Self::ErrorCode {
                partition, error, ..
            } => {
                let whose = partition.map_or(String::new(), |it| format!(" of partition {it}"));
                format!("{share} requests{whose} fail with {}", error.name())
            }
            Self::StaleMetadata => "stale Metadata responses".to_owned(),
            Self::OneClient { client } => format!("only {client} is cut off"),
        }
    }
}

impl Action {
    /// Whether it affects requests that brokers send each other.
    pub fn is_between_brokers(&self) -> bool {
        let Self::Wire { wire, .. } = self else {
            return self.kind().is_hold();
        };
        wire.share()
            .is_some_and(|(request, _)| request.is_between_brokers())
    }
}

impl Parameter for WireFault {}

#[async_trait]
impl Behavior for Wire {
    fn kind(&self) -> FaultKind {
        self.wire.fault_kind()
    }

    fn describe(&self) -> String {
        let target = self.target.as_ref();
        let brokers = target.map_or("every node".to_owned(), Target::to_string);
        let senders = match self.wire.share() {
            Some((request, _)) if request.is_between_brokers() => "peers",
            _ => "clients",
        };
        format!("{senders} of {brokers}: {}", self.wire.describe())
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        if self.wire.share().is_some_and(|(_, percent)| percent > 100) {
            return Some(("percent", "`percent` is at most 100"));
        }
        let WireFault::ErrorCode {
            request,
            partition,
            error,
            ..
        } = self.wire
        else {
            return None;
        };
        let by_partition = [Request::Produce, Request::Fetch, Request::ReplicaFetch];
        if request.error_code(InjectedError::NotLeader).is_none() {
            let why = "error-code has no retriable error for this request; use drop-response, or \
                       a request that docs/faults.md#error-codes lists";
            Some(("request", why))
        } else if request.error_code(error).is_none() {
            Some(("lie", "this request has no such error; use `not-leader`"))
        } else if partition.is_some() && !by_partition.contains(&request) {
            let why = "only produce and fetch requests can fail for one partition; remove \
                       `partition`";
            Some(("partition", why))
        } else {
            None
        }
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        resolution.record("wire", self.wire);
        if let Some(code) = self.wire.injected_code() {
            resolution.record("injected-code", code);
        }
        let request = self.wire.share().map(|(request, _)| request);
        if let Some(request) = request.filter(|request| request.is_between_brokers()) {
            if self.target.is_none() {
                resolution.targets = receivers(resolution.context, request).await;
            }
            let listeners = listeners(request);
            let (place, fault) = ((resolution.targets.clone(), listeners), json!(self.wire));
            let effect = InterceptEffect::new(resolution.tag, place, request.to_string(), &fault);
            return Some(Box::new(effect));
        }
        if self.target.is_none() {
            resolution.targets = resolution.context.cluster.nodes();
        }
        Some(Box::new(WireEffect {
            tag: resolution.tag.to_owned(),
            nodes: resolution.targets.clone(),
            fault: self.wire,
            details: Mutex::default(),
        }))
    }
}

/// Where a node may receive a request of another, in the order to try.
pub(super) fn listeners(request: Request) -> Vec<Listener> {
    let mut listeners = vec![request.listener()];
    // With ZooKeeper, the controller is a broker and has no port of its own.
    if matches!(
        request,
        Request::AlterPartition | Request::AllocateProducerIds
    ) {
        listeners.push(Listener::Replication);
    }
    listeners
}

/// The nodes that may receive a request: the brokers, or the controllers if they are a service.
pub(super) async fn receivers(context: &Context, request: Request) -> Vec<NodeId> {
    let services = context.cluster.services();
    if request.listener() == Listener::Controller && !services.is_empty() {
        let leader = context.roles.controller().await;
        if let Some(leader) = services.iter().find(|it| Some(it.node) == leader) {
            let controllers = services.iter().filter(|it| it.name == leader.name);
            return controllers.map(|it| it.node).collect();
        }
    }
    context.cluster.nodes()
}

struct WireEffect {
    tag: String,
    nodes: Vec<NodeId>,
    fault: WireFault,
    /// The proxy's counters when the fault was healed.
    details: Mutex<Value>,
}

impl WireEffect {
    /// Its type of request, unless clients send that all the time.
    fn occasional_request(&self) -> Option<Request> {
        let (request, _) = self.fault.share()?;
        let is_constant = matches!(request, Request::Produce | Request::Fetch);
        (!is_constant && self.fault != WireFault::StaleMetadata).then_some(request)
    }

    async fn command(
        &self,
        context: &Context,
        node: NodeId,
        command: &WireCommand,
    ) -> Result<Vec<WireStatus>, Failure> {
        let mut status = with_timeout(node, "wire", context.cluster.wire(node, command)).await?;
        status.retain(|status| status.tag == self.tag);
        Ok(status)
    }

    /// Sums the proxy's counters over all nodes.
    async fn counts(&self, context: &Context) -> Result<WireStatus, Failure> {
        let mut sum = WireStatus::default();
        for node in &self.nodes {
            for status in self.command(context, *node, &WireCommand::Status).await? {
                sum.seen += status.seen;
                sum.hit += status.hit;
                sum.client = sum.client.or(status.client);
            }
        }
        Ok(sum)
    }
}

#[async_trait]
impl Effect for WireEffect {
    fn why_missed(&self) -> Option<String> {
        let details = lock(&self.details);
        let has_hit = details["hit"].as_u64() > Some(0);
        (!has_hit).then(|| "no request was affected".to_owned())
    }

    fn waits_for_traffic(&self) -> bool {
        self.occasional_request().is_some()
    }

    async fn apply(&self, context: &Context) -> Result<(), Failure> {
        for node in &self.nodes {
            let (tag, fault) = (self.tag.clone(), self.fault);
            self.command(context, *node, &WireCommand::Begin { tag, fault })
                .await?;
        }
        Ok(())
    }

    async fn verify_active(&self, context: &Context) -> Measured {
        if let Some(request) = self.occasional_request() {
            return affected(&self.counts(context).await?, request);
        }
        let began = Instant::now();
        loop {
            let counts = self.counts(context).await?;
            if counts.hit > 0 {
                return Ok(to_json(&counts));
            }
            let timeout = context.effect_timeout(TRAFFIC_TIMEOUT);
            if began.elapsed() > timeout {
                let (seen, seconds) = (counts.seen, timeout.as_secs());
                let why = format!("none of {seen} requests in {seconds} s was affected");
                return Err(Failure::NoTarget(why));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn heal(&self, context: &Context) -> Result<(), Failure> {
        if let Ok(counts) = self.counts(context).await
            && counts.seen > 0
        {
            *lock(&self.details) = to_json(&counts);
        }
        let tag = self.tag.clone();
        let command = WireCommand::End { tag };
        let end = |node: &NodeId| self.command(context, *node, &command);
        // A failure on one node must not prevent healing the others.
        let ended = join_all(self.nodes.iter().map(end)).await;
        ended.into_iter().try_for_each(|done| done.map(drop))
    }

    async fn verify_healed(&self, context: &Context) -> Measured {
        for node in &self.nodes {
            let left = self.command(context, *node, &WireCommand::Status).await?;
            if !left.is_empty() {
                return Err(Failure::Measured(format!("{node:#} still has the fault")));
            }
            if context.reach(*node).await?.is_none() {
                let why = format!("a client cannot connect to {node:#}");
                return Err(Failure::Measured(why));
            }
        }
        let details = lock(&self.details);
        Ok(json!({"holds": false, "all-in-all": *details}))
    }
}
