//! Draws the versions of requests, and counts those that this process has used.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, PoisonError, RwLock};

use harness_base::seed::mix;
use kafka_protocol::messages::{ApiKey, ApiVersionsResponse};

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

/// Kafka's name of an API.
pub(crate) fn api_name(key: i16) -> String {
    ApiKey::try_from(key).map_or(format!("API {key}"), |it| format!("{it:?}"))
}

/// By API, the advertised versions that no [`Conn`](super::Conn) of this process has sent, and
/// whether it has sent any other.
pub fn unused_versions() -> BTreeMap<String, (Vec<i16>, bool)> {
    let apis = (0_i16..).zip(ADVERTISED.0.iter().zip(&USED.0));
    let unused = apis.filter_map(|(key, (advertised, used))| {
        let (advertised, used) = (advertised.load(Relaxed), used.load(Relaxed));
        let versions = Vec::from_iter((0..63).filter(|it| (advertised & !used) >> it & 1 == 1));
        (!versions.is_empty()).then_some((api_name(key), (versions, used != 0)))
    });
    unused.collect()
}

/// By API key, the newest versions that clients may use, as `Produce=8,Fetch=12`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionLimits(BTreeMap<i16, i16>);

/// Only real runs have limits, and those of one process have the same cluster.
static LIMITS: RwLock<VersionLimits> = RwLock::new(VersionLimits(BTreeMap::new()));

impl VersionLimits {
    /// Applies them to all new connections and proxies of this process.
    pub fn enforce(self) {
        *LIMITS.write().unwrap_or_else(PoisonError::into_inner) = self;
    }

    /// The newest version of an API that the limits in force allow, if they name it.
    pub fn in_force(key: i16) -> Option<i16> {
        let limits = LIMITS.read().unwrap_or_else(PoisonError::into_inner);
        limits.0.get(&key).copied()
    }

    /// Lowers the advertised versions to the limits in force. Returns whether there are any.
    pub(crate) fn apply(response: &mut ApiVersionsResponse) -> bool {
        let limits = &LIMITS.read().unwrap_or_else(PoisonError::into_inner).0;
        for api in &mut response.api_keys {
            api.max_version = limits
                .get(&api.api_key)
                .map_or(api.max_version, |it| api.max_version.min(*it));
        }
        !limits.is_empty()
    }
}

impl FromStr for VersionLimits {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let limit = |text: &str| {
            let (name, version) = text.split_once('=')?;
            let key = ApiKey::iter()
                .map(|it| it as i16)
                .find(|it| api_name(*it).eq_ignore_ascii_case(&name.replace(['-', ' '], "")))?;
            Some((key, version.trim().parse().ok().filter(|it| *it >= 0)?))
        };
        let limits = list.split(',').map(|it| {
            limit(it).ok_or(format!(
                "`{it}` is not an API of Kafka with a version, such as Produce=8"
            ))
        });
        limits.collect::<Result<_, _>>().map(Self)
    }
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
    pub fn draw(&self) -> u64 {
        mix(self.next.fetch_add(1, Relaxed))
    }
}
