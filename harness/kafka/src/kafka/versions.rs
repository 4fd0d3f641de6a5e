//! Draws the versions of requests, and counts those that this process has used.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use harness_base::seed::mix;
use kafka_protocol::messages::ApiKey;

/// A bit for each version, by API key.
pub(super) struct VersionSet([AtomicU64; 128]);

pub(super) static ADVERTISED: VersionSet = VersionSet([const { AtomicU64::new(0) }; _]);
pub(super) static USED: VersionSet = VersionSet([const { AtomicU64::new(0) }; _]);

impl VersionSet {
    pub fn add(&self, key: i16, versions: RangeInclusive<i16>) {
        let below = |version: i16| (1_u64 << version.clamp(0, 63)) - 1;
        let bits = below(versions.end().saturating_add(1)) & !below(*versions.start());
        let known = usize::try_from(key).ok().and_then(|it| self.0.get(it));
        // Simulations on all cores share it, so it is written only when it changes.
        if let Some(known) = known.filter(|it| it.load(Relaxed) & bits != bits) {
            known.fetch_or(bits, Relaxed);
        }
    }
}

/// By API, the advertised versions that no [`Conn`](super::Conn) of this process has sent, and
/// whether it has sent any other.
#[must_use]
pub fn unused_versions() -> BTreeMap<String, (Vec<i16>, bool)> {
    let apis = (0_i16..).zip(ADVERTISED.0.iter().zip(&USED.0));
    let unused = apis.filter_map(|(key, (advertised, used))| {
        let (advertised, used) = (advertised.load(Relaxed), used.load(Relaxed));
        let versions = Vec::from_iter((0..63).filter(|it| (advertised & !used) >> it & 1 == 1));
        let name = ApiKey::try_from(key).map_or(format!("API {key}"), |it| format!("{it:?}"));
        (!versions.is_empty()).then_some((name, (versions, used != 0)))
    });
    unused.collect()
}

/// Makes each connection draw one version of each API. Clones share their state.
#[derive(Clone)]
pub struct RandomVersions {
    next: Arc<AtomicU64>,
    pub(super) on_malformed: Arc<dyn Fn(String) + Send + Sync>,
}

impl RandomVersions {
    /// A client gets past a malformed response by reconnecting, so `on_malformed` must report it.
    pub fn new(seed: u64, on_malformed: impl Fn(String) + Send + Sync + 'static) -> Self {
        Self {
            next: Arc::new(mix(seed).into()),
            on_malformed: Arc::new(on_malformed),
        }
    }

    /// A random number, from which the versions of one connection follow.
    #[must_use]
    pub fn draw(&self) -> u64 {
        mix(self.next.fetch_add(1, Relaxed))
    }
}
