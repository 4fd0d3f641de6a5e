//! Holds one request between brokers, or its response, in the proxy of the receiver's agent.
//!
//! The connection stays open, and whatever follows on it waits too. The fault is active when the
//! proxy holds something, and skipped if nothing has come by its end. Healing releases it.

use async_trait::async_trait;
use rand::Rng as _;
use serde_json::{Map, json};

use super::definition::{Behavior, Definition, Nesting, Runtimes};
use super::intercept::InterceptEffect;
use super::register::Parameter;
use super::wire::{listeners, receivers};
use super::{Action, HoldRequest, HoldResponse};
use crate::capability::Capability;
use crate::draw::Draw;
use crate::effect::Effect;
use crate::effect::resolve::Resolution;
use crate::fault_effect::FaultEffect;
use crate::hold::{HeldRequest, Hold, ResponseClass};
use crate::node::NodeId;
use crate::shape::Target;
use crate::wire::Request;

pub(super) const REQUEST: Definition = Definition {
    name: "hold-request",
    about: "one request between brokers is held on its way, and arrives when the fault ends",
    effects: &[FaultEffect::Requests],
    needs: &[Capability::Agent, Capability::TwoBrokers, Capability::Holds],
    nesting: Nesting::Outer,
    can_be_chained: true,
    runtimes: Runtimes::isolated("exact: a Kafka proxy beside the receiver holds it")
        .external(Runtimes::AGENT)
        .sim("the same proxy, on the simulated network"),
    draw: |draw| Action::HoldRequest {
        target: Some(leader(draw)),
        held: HeldRequest::new(Request::ReplicaFetch),
    },
    ..Definition::BASE
};

pub(super) const RESPONSE: Definition = Definition {
    name: "hold-response",
    about: "a broker handles a request from another broker, and its response is held until the \
            fault ends",
    draw: |draw| Action::HoldResponse {
        target: Some(leader(draw)),
        held: HeldRequest::new(Request::ReplicaFetch),
        response: ResponseClass::Records,
    },
    ..REQUEST
};

fn leader(draw: &mut Draw) -> Target {
    let partition = draw.rng.random_range(0..draw.partitions);
    Target::Leader { partition }
}

impl Parameter for HeldRequest {}
impl Parameter for ResponseClass {}

/// What the two actions share.
struct Held<'a> {
    receiver: Option<&'a Target>,
    request: &'a HeldRequest,
    /// `None` if the request itself is held.
    response: Option<ResponseClass>,
}

impl<'a> Held<'a> {
    fn describe(&self) -> String {
        let HeldRequest {
            request,
            from,
            partition,
            skip,
        } = self.request;
        let mut text = match self.response {
            Some(class) => format!("the response{class} to one {request} request"),
            None => format!("one {request} request"),
        };
        text.extend(from.as_ref().map(|sender| format!(" from {sender}")));
        text.extend(self.receiver.map(|receiver| format!(" to {receiver}")));
        text.extend(partition.map(|number| format!(" about partition {number}")));
        text.extend((*skip > 0).then(|| format!(", after {skip} others")));
        text
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        let is_fetch = self.request.request == Request::ReplicaFetch;
        if !self.request.request.is_between_brokers() {
            let why = "only a request between brokers can be held, such as replica-fetch, \
                       alter-partition or write-txn-markers; for a client's request, use \
                       delay-response";
            Some(("request", why))
        } else if self.request.partition.is_some() && !is_fetch {
            let why = "only replica-fetch requests can be chosen by partition; remove `partition`";
            Some(("partition", why))
        } else if self.response.unwrap_or_default() != ResponseClass::Any && !is_fetch {
            let why = "only the responses to replica-fetch have classes; remove `response`";
            Some(("response", why))
        } else {
            None
        }
    }

    fn partition(&self) -> Option<u32> {
        let of_sender = match self.request.from {
            Some(Target::Follower { partition } | Target::Leader { partition }) => Some(partition),
            _ => None,
        };
        self.request.partition.max(of_sender)
    }

    fn nodes(&self) -> &'a [NodeId] {
        match &self.request.from {
            Some(Target::Node { node }) => std::slice::from_ref(node),
            _ => &[],
        }
    }

    async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
        let context = resolution.context;
        let request = self.request.request;
        let mut sender = None;
        if let Some(role) = &self.request.from {
            let node = context.resolve_target(0, role, &mut Map::new()).await?;
            resolution.record("from", context.label(node));
            sender = Some(context.cluster.address(node).ok()?);
        }
        if self.receiver.is_none() {
            resolution.targets = receivers(context, request).await;
        }
        resolution.record("request", request);
        if let Some(class) = self.response {
            resolution.record("response", class);
        }
        let hold = json!(Hold::new(self.request, sender, self.response));
        let place = (resolution.targets.clone(), listeners(request));
        let effect = InterceptEffect::new(resolution.tag, place, request.to_string(), &hold);
        Some(Box::new(effect.holding(sender)))
    }
}

impl HoldRequest {
    fn held(&self) -> Held<'_> {
        Held {
            receiver: self.target.as_ref(),
            request: &self.held,
            response: None,
        }
    }
}

impl HoldResponse {
    fn held(&self) -> Held<'_> {
        Held {
            receiver: self.target.as_ref(),
            request: &self.held,
            response: Some(self.response),
        }
    }
}

macro_rules! behavior {
    ($($action:ident),+) => {$(
        #[async_trait]
        impl Behavior for $action {
            fn describe(&self) -> String {
                self.held().describe()
            }

            fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
                self.held().invalid_field()
            }

            fn partition(&self) -> Option<u32> {
                self.held().partition()
            }

            fn nodes(&self) -> &[NodeId] {
                self.held().nodes()
            }

            async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
                self.held().resolve(resolution).await
            }
        }
    )+};
}

behavior!(HoldRequest, HoldResponse);
