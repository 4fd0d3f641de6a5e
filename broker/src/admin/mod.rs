//! The admin HTTP listener: `/healthz`, `/metrics`, and manual unclean elections ([`elect`]).
//!
//! The first two read published state (images, views, atomics), and share no lock with the data
//! path. Anybody may read them. With mutual TLS between brokers, a command needs a broker's
//! certificate.

pub mod bounded;
pub mod elect;
pub mod exposition;
mod process;

use std::future::Future;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use broker_server::security::inter_broker::InterBrokerTls;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use serde::Serialize;
use tokio::sync::watch;

use crate::admin::bounded::{BoundedListener, Caller};
use crate::admin::exposition::{Exposition, Sources};
use broker_runtime::net::TcpListener;

const UNAVAILABLE: &str = "unavailable";
const PARTITIONS_LISTED: usize = 20;

/// State shared by the handlers.
struct Shared {
    sources: Arc<Sources>,
    registry: Registry,
}

/// The response of `/healthz`.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Health {
    /// `ok`, `degraded` if some partitions are damaged or offline, or `unavailable`.
    pub status: &'static str,
    /// This broker's id.
    pub broker: i32,
    /// Why it is not ok.
    pub why: Vec<String>,
}

/// Serves until `stop` turns true.
pub(crate) fn serve(
    tls: Option<InterBrokerTls>,
    socket: TcpListener,
    sources: Arc<Sources>,
    mut stop: watch::Receiver<bool>,
) -> impl Future<Output = ()> + Send {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(Exposition(sources.clone())));
    let shared = Arc::new(Shared { sources, registry });
    let commands = Router::new()
        .route(
            "/elect-unclean/{topic}/{partition}/{leader}",
            post(elect::handle),
        )
        .route_layer(middleware::from_fn(authorize));
    let router = Router::new()
        .route("/healthz", get(healthz))
        .route("/metrics", get(metrics))
        .merge(commands)
        .with_state(shared)
        .into_make_service_with_connect_info::<Caller>();
    let stopped = async move {
        broker_runtime::net::stopped(&mut stop).await;
    };
    async move {
        let listener = BoundedListener::new(socket, tls);
        let served = axum::serve(listener, router).with_graceful_shutdown(stopped);
        if let Err(error) = served.await {
            tracing::warn!(%error, "the admin listener ended");
        }
    }
}

async fn authorize(
    ConnectInfo(caller): ConnectInfo<Caller>,
    request: Request,
    next: Next,
) -> Response {
    if caller.may_command {
        return next.run(request).await;
    }
    let why = "a command needs a broker's certificate: give the --inter-broker-tls-* files\n";
    (StatusCode::FORBIDDEN, why).into_response()
}

/// Checks whether the broker can serve clients.
pub fn health(sources: &Sources) -> Health {
    let mut why = Vec::new();
    let id = sources.context.config.id;
    let image = sources.context.meta.image();
    match image.brokers.get(&id) {
        None => why.push("not registered: the metadata quorum has not answered yet".to_owned()),
        Some(broker) if broker.fenced => {
            why.push("fenced: the controller does not hear its heartbeats".to_owned());
        }
        Some(broker) if broker.in_controlled_shutdown => why.push("stopping".to_owned()),
        Some(_) => {}
    }
    if sources.context.meta.broker_epoch().is_none() {
        why.push("this process has not registered yet".to_owned());
    }
    if sources.store.disk_is_full() {
        why.push("the log cannot be written: the disk is full".to_owned());
    }
    let is_available = why.is_empty();
    let routing = sources.context.replicas.routing();
    let mut troubles = routing.partitions().flat_map(|partition| {
        let (topic, tp) = (partition.topic(), partition.tp());
        let damage = partition.view().is_damaged().then(|| {
            format!(
                "{topic}-{} has records that cannot be read: they are fetched from another \
                 replica, or else fail until they are deleted",
                tp.partition
            )
        });
        damage.into_iter().chain(image.why_offline(tp))
    });
    why.extend(troubles.by_ref().take(PARTITIONS_LISTED));
    if let more @ 1.. = troubles.count() {
        why.push(format!("and {more} more: see /metrics"));
    }
    Health {
        status: match (is_available, why.is_empty()) {
            (false, _) => UNAVAILABLE,
            (true, false) => "degraded",
            (true, true) => "ok",
        },
        broker: id.get(),
        why,
    }
}

async fn healthz(State(shared): State<Arc<Shared>>) -> impl IntoResponse {
    let health = health(&shared.sources);
    // A degraded broker serves its other partitions, and a restart would not help.
    let status = match health.status != UNAVAILABLE {
        true => StatusCode::OK,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    let body = serde_json::to_string(&health).expect("strings and a number");
    (status, [(header::CONTENT_TYPE, "application/json")], body)
}

async fn metrics(State(shared): State<Arc<Shared>>) -> impl IntoResponse {
    let mut body = String::new();
    text::encode(&mut body, &shared.registry).expect("writing into a string does not fail");
    let kind = "application/openmetrics-text; version=1.0.0; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], body)
}
