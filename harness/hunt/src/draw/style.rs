//! Draws what a plan is mainly about, and how much it has under way.
//!
//! In a simulation, the themes of stale leaders, coordinators and crash recovery choose the
//! brokers' settings together with the chains. A real cluster keeps its settings for many plans, so
//! there they choose only the chains and the workload. Most plans of crash recovery have a single
//! broker, so that no replica repairs what its recovery loses.

use harness_base::flag::Theme;
use harness_options::flags::library_features;
use nemesis_core::FaultKind;

use super::{Capabilities, MAIN_STREAM, Streams, services};

/// The share of plans that move replicas, and the stream that decides which.
const REASSIGNMENT_PERCENT: u32 = 15;
const REASSIGNMENT_STREAM: u32 = 18;
/// The same for the plans in which a disk is lost during an outage.
const LOST_DISK_PERCENT: u32 = 7;
const LOST_DISK_STREAM: u32 = 19;
/// The stream that decides whether a narrower theme replaces a general one.
const NARROW_THEME_STREAM: u32 = 40;
/// The share of sparse plans whose chains are mutated, and the stream that decides which.
const MUTATED_PERCENT: u32 = 25;
const MUTATION_STREAM: u32 = 41;
/// Dense plans get about half of a hunt's time. In a simulation, each costs as much as two others.
const DENSE_SHARE: f64 = 0.5;
const SIMULATED_DENSE_SHARE: f64 = 0.3;
/// The share of a library's plans that outlast its timeouts. Each takes as long as several others.
const OUTLASTING_SHARE: f64 = 0.3;
/// 2^64 divided by the golden ratio.
const GOLDEN_STEP: u64 = 0x9E37_79B9_7F4A_7C15;
/// 2^64 times the fraction of the square root of 2, whose multiples are independent of those.
const SILVER_STEP: u64 = 0x6A09_E667_F3BC_C908;

/// What is decided about a plan before its settings and faults.
#[derive(Clone, Copy)]
pub(super) struct Style {
    pub theme: Theme,
    /// See [`Draw::is_dense`](harness_base::flag::Draw::is_dense).
    pub is_dense: bool,
    /// Whether its chains may differ from what their scripts draw.
    pub is_mutated: bool,
    /// See [`Draw::outlasts_clients`](harness_base::flag::Draw::outlasts_clients).
    pub outlasts_clients: bool,
}

/// A theme of faults that are aimed at a broker's own operations.
struct AimedTheme {
    theme: Theme,
    needs: fn(FaultKind) -> bool,
    /// Its share of the plans that the themes before it have left.
    real_percent: u32,
    /// A simulated restart costs nothing, so themes that avoid restarts gain less there.
    simulated_percent: u32,
}

const AIMED_THEMES: [AimedTheme; 3] = [
    AimedTheme {
        theme: Theme::DiskPoints,
        needs: FaultKind::is_at_points,
        real_percent: 40,
        simulated_percent: 6,
    },
    AimedTheme {
        theme: Theme::Holds,
        needs: FaultKind::is_hold,
        real_percent: 18,
        simulated_percent: 7,
    },
    AimedTheme {
        theme: Theme::Elections,
        needs: |kind| kind == FaultKind::ElectLeaders,
        real_percent: 15,
        simulated_percent: 3,
    },
];

pub(super) fn draw_style(cluster: &Capabilities, streams: &mut Streams) -> Style {
    let mut theme = draw_theme(cluster, streams);
    let position = position(streams.seed, SILVER_STEP);
    // These measure how fast the cluster is, or what each fault of a service does.
    let is_measured = matches!(theme, Theme::Calm | Theme::Outage | Theme::Services);
    let dense_share = match theme {
        _ if is_measured => 0.0,
        // A library needs no rare race between brokers.
        _ if cluster.tests_only_library => 0.0,
        // Even a short hunt must test the disposable disks of shared storage.
        Theme::LostDisk if cluster.has_shared_storage => 0.0,
        _ if cluster.is_simulated => SIMULATED_DENSE_SHARE,
        // The user has asked for nothing else.
        Theme::DiskPoints if cluster.kinds.iter().all(|kind| kind.is_at_points()) => 0.0,
        _ => DENSE_SHARE,
    };
    let is_dense = position < dense_share;
    if is_dense && !cluster.is_simulated && theme == Theme::DiskPoints {
        // That theme has a single light workload.
        theme = Theme::Mixed;
    }
    let has_library = library_features(&cluster.given).is_some();
    let may_be_mutated = streams.get(MUTATION_STREAM).percent(MUTATED_PERCENT);
    Style {
        theme,
        is_dense,
        is_mutated: is_dense || !is_measured && may_be_mutated,
        outlasts_clients: has_library && !is_measured && position > 1.0 - OUTLASTING_SHARE,
    }
}

/// Draws what a plan is mainly about.
pub(super) fn draw_theme(cluster: &Capabilities, streams: &mut Streams) -> Theme {
    if cluster.tests_only_library {
        let moves = u32::from(cluster.kinds.contains(&FaultKind::Reassign));
        let themes = [(12, Theme::Mixed), (moves, Theme::Reassignment)];
        return streams.get(MAIN_STREAM).weighted(&themes);
    }
    if let Some(theme) = theme_of_shared_storage(cluster, streams.seed) {
        return theme;
    }
    let offers =
        |wanted: fn(FaultKind) -> bool| u32::from(cluster.kinds.iter().any(|kind| wanted(*kind)));
    // A real run is too expensive for the themes that rarely find anything, and far cheaper if it
    // restarts no broker.
    let requests = if cluster.is_simulated { 12 } else { 55 };
    let rare = if cluster.is_simulated { 6 } else { 2 };
    let mut themes = vec![
        (rare, Theme::Calm),
        (60 * offers(FaultKind::stops_brokers), Theme::Replication),
        (
            requests * offers(FaultKind::is_of_the_wire),
            Theme::Requests,
        ),
        (12 * offers(|_| true), Theme::Mixed),
        (rare * offers(FaultKind::stops_brokers), Theme::Outage),
    ];
    if services::can_be_hit(&cluster.services, &cluster.kinds) {
        // As many plans aim at them as at the brokers.
        let all: u32 = themes.iter().map(|(weight, _)| weight).sum();
        themes.push((all - rare, Theme::Services));
    }
    let theme = streams.get(MAIN_STREAM).weighted(&themes);
    if theme == Theme::Services {
        return theme;
    }
    if let Some(aimed) = aimed_theme(cluster, streams.seed) {
        return aimed;
    }
    let mut draws = |kind: FaultKind, least_percent: u32, stream: u32| {
        // The fewer kinds the user has named, the more often each is wanted.
        let share = || (200 / cluster.kinds.len() as u32).clamp(least_percent, 100);
        cluster.kinds.contains(&kind) && streams.get(stream).percent(share())
    };
    if draws(
        FaultKind::Reassign,
        REASSIGNMENT_PERCENT,
        REASSIGNMENT_STREAM,
    ) {
        return Theme::Reassignment;
    }
    // A partition may then wait for an operator, whom only a simulation has.
    if cluster.is_simulated && draws(FaultKind::NewDisk, LOST_DISK_PERCENT, LOST_DISK_STREAM) {
        return Theme::LostDisk;
    }
    if !matches!(theme, Theme::Replication | Theme::Mixed) {
        return theme;
    }
    let stops = offers(FaultKind::stops_brokers);
    let cuts = offers(|kind| kind == FaultKind::PortPartition);
    streams.get(NARROW_THEME_STREAM).weighted(&[
        (6, theme),
        (stops * cuts, Theme::StaleLeader),
        (stops, Theme::Coordinators),
        (offers(FaultKind::is_power_loss), Theme::CrashRecovery),
    ])
}

/// A number from 0 to 1. Those of any few seeds in a row are spread evenly.
fn position(seed: u64, step: u64) -> f64 {
    seed.wrapping_mul(step) as f64 / u64::MAX as f64
}

/// Disposable disks and a quick failover are the main promises of shared storage, so even a short
/// hunt tests them. They take the high positions, since aimed themes take the low ones.
fn theme_of_shared_storage(cluster: &Capabilities, seed: u64) -> Option<Theme> {
    let (theme, kind) = match position(seed, GOLDEN_STEP) {
        0.75.. => (Theme::LostDisk, FaultKind::NewDisk),
        0.67.. => (Theme::Outage, FaultKind::Kill),
        _ => return None,
    };
    (cluster.has_shared_storage && cluster.kinds.contains(&kind)).then_some(theme)
}

/// The aimed theme of a seed, if it has one. A real hunt has only a few plans, so independent draws
/// could miss a theme. Multiples of the golden ratio give each its share of any few seeds in a row.
pub(super) fn aimed_theme(cluster: &Capabilities, seed: u64) -> Option<Theme> {
    let offered = &cluster.kinds;
    let position = position(seed, GOLDEN_STEP);
    let mut taken = 0.0;
    for aimed in AIMED_THEMES {
        let least_percent = match cluster.is_simulated {
            true => aimed.simulated_percent,
            // These long plans aim at disks and followers, which then hold no records.
            false if cluster.has_shared_storage => aimed.real_percent / 3,
            false => aimed.real_percent,
        };
        let kinds = offered.iter().filter(|kind| (aimed.needs)(**kind)).count();
        if kinds == 0 {
            continue;
        }
        let share_of_kinds = kinds as f64 / offered.len() as f64;
        let share = share_of_kinds.max(f64::from(least_percent) / 100.0);
        taken += share * (1.0 - taken);
        if position <= taken {
            return Some(aimed.theme);
        }
    }
    None
}
