//! Faults of single HTTP/1 requests to a supporting service. Its agent passes the other nodes'
//! connections through an HTTP proxy.
//!
//! The fault is active when the proxy has affected a request, and skipped if it has affected none
//! by its end. It is healed when the agent has none of its rules.

use async_trait::async_trait;
use serde_json::json;

use super::definition::{Behavior, Definition, Nesting, Runtimes};
use super::intercept::InterceptEffect;
use super::register::Parameter;
use super::{Action, HttpCutBody, HttpDelayRequest, HttpDropResponse, HttpError, HttpSlowBody};
use crate::capability::Capability;
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Effect, Inapplicable};
use crate::fault_effect::FaultEffect;
use crate::http::{HttpEffect, HttpFault, HttpRequests};
use crate::node::Listener;
use crate::shape::Target;

pub(super) const ERROR: Definition = Definition {
    name: "http-error",
    about: "HTTP requests to a service get an error such as 503, and do not reach it",
    effects: &[FaultEffect::Requests],
    needs: &[Capability::HttpProxy, Capability::Agent],
    nesting: Nesting::Outer,
    runtimes: Runtimes::isolated("exact: an HTTP proxy beside the service acts on single requests")
        .external(Runtimes::AGENT),
    draw: |draw| Action::HttpError {
        target: None,
        requests: requests(draw, &[Some("PUT"), Some("PUT"), None]),
        status: draw.one_of(&[503, 500]),
    },
    ..Definition::BASE
};

pub(super) const DROP_RESPONSE: Definition = Definition {
    name: "http-drop-response",
    about: "a service handles an HTTP request, but the response and the connection are lost",
    draw: |draw| Action::HttpDropResponse {
        target: None,
        requests: requests(draw, &[Some("PUT"), None]),
    },
    ..ERROR
};

pub(super) const DELAY_REQUEST: Definition = Definition {
    name: "http-delay-request",
    about: "an HTTP request loses its connection, and reaches the service after its retry",
    draw: |draw| Action::HttpDelayRequest {
        target: None,
        requests: requests(draw, &[Some("PUT"), None]),
        delay_ms: draw.one_of(&[50, 300, 2_000]),
    },
    ..ERROR
};

pub(super) const SLOW_BODY: Definition = Definition {
    name: "http-slow-body",
    about: "the body of an HTTP upload or download stops part-way for a while",
    draw: |draw| Action::HttpSlowBody {
        target: None,
        requests: requests(draw, &[None]),
        delay_ms: draw.one_of(&[200, 1_000, 3_000]),
    },
    ..ERROR
};

pub(super) const CUT_BODY: Definition = Definition {
    name: "http-cut-body",
    about: "the body of an HTTP upload or download ends part-way, with its connection",
    draw: |draw| Action::HttpCutBody {
        target: None,
        requests: requests(draw, &[None]),
    },
    ..ERROR
};

/// An S3 client makes about three attempts, so only a high share makes whole uploads fail.
fn requests(draw: &mut Draw, methods: &[Option<&str>]) -> HttpRequests {
    let mut requests = HttpRequests::new(draw.one_of(&[25, 50, 75]));
    requests.method = draw.one_of(methods).map(str::to_owned);
    requests
}

impl Parameter for HttpRequests {}

/// What the five actions share.
struct Http<'a>(&'a Option<Target>, &'a HttpRequests, HttpEffect);

impl Http<'_> {
    fn describe(&self) -> String {
        let Self(target, requests, effect) = self;
        let service = target
            .as_ref()
            .map_or("every service".to_owned(), Target::to_string);
        let what = match effect {
            HttpEffect::Error { status } => format!("get the status {status}"),
            HttpEffect::DropResponse => "lose their response".to_owned(),
            HttpEffect::DelayRequest { delay_ms } => {
                format!("land {delay_ms} ms after their retry")
            }
            HttpEffect::SlowBody { delay_ms } => format!("stop for {delay_ms} ms in their body"),
            HttpEffect::CutBody => "have their body cut off".to_owned(),
        };
        format!(
            "{service}: {} % of {requests} requests {what}",
            requests.percent
        )
    }

    fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
        match self {
            Self(Some(target), ..) if !matches!(target, Target::Service { .. }) => Some((
                "target",
                "an HTTP fault needs a service as its target, or no target to affect every service",
            )),
            Self(.., HttpEffect::Error { status }) if !(400..600).contains(status) => {
                Some(("status", "`status` is an error, from 400 to 599"))
            }
            _ => self.1.invalid_field(),
        }
    }

    fn resolve(&self, resolution: &mut Resolution<'_>) -> Box<dyn Effect> {
        let fault = json!(HttpFault::new(self.1.clone(), self.2));
        resolution.record("http", &fault);
        if self.0.is_none() {
            let services = resolution.context.cluster.services().into_iter();
            let drawn = services.filter(|it| it.is_drawn && it.port.is_some());
            resolution.targets = drawn.map(|it| it.node).collect();
        }
        if resolution.targets.is_empty() {
            return Box::new(Inapplicable("no service has a known port".to_owned()));
        }
        // For a service, every listener stands for its port.
        let place = (resolution.targets.clone(), vec![Listener::Client]);
        Box::new(InterceptEffect::new(
            resolution.tag,
            place,
            self.1.to_string(),
            &fault,
        ))
    }
}

macro_rules! behavior {
    ($($action:ident: $effect:expr;)+) => {$(
        impl $action {
            fn http(&self) -> Http<'_> {
                let effect: fn(&Self) -> HttpEffect = $effect;
                Http(&self.target, &self.requests, effect(self))
            }
        }

        #[async_trait]
        impl Behavior for $action {
            fn describe(&self) -> String {
                self.http().describe()
            }

            fn invalid_field(&self) -> Option<(&'static str, &'static str)> {
                self.http().invalid_field()
            }

            async fn resolve(&self, resolution: &mut Resolution<'_>) -> Option<Box<dyn Effect>> {
                Some(self.http().resolve(resolution))
            }
        }
    )+};
}

behavior! {
    HttpError: |it| HttpEffect::Error { status: it.status };
    HttpDropResponse: |_| HttpEffect::DropResponse;
    HttpDelayRequest: |it| HttpEffect::DelayRequest { delay_ms: it.delay_ms };
    HttpSlowBody: |it| HttpEffect::SlowBody { delay_ms: it.delay_ms };
    HttpCutBody: |_| HttpEffect::CutBody;
}
