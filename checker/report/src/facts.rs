//! All data that the page and the charts show, computed once from the run's folder.

use checker_history::{Function, History, Keys};
use checker_verdict::Verdict;
use serde_json::Value as Json;

use crate::chart::lanes::{self, Sighting};
use crate::chart::{
    Picture, TimeAxis, availability, latency, leaders, rate, realtime_lag, scale, unseen, watermark,
};
use crate::data::availability::{Availability, GAP_FLOOR};
use crate::data::errors::ErrorRow;
use crate::data::faults::{DRAWN, faults};
use crate::data::latency::Latency;
use crate::data::lookup::Lookup;
use crate::data::names::Names;
use crate::data::rate::Rates;
use crate::data::realtime_lag::RealtimeLag;
use crate::data::unseen::Unseen;
use crate::data::watermark::WatermarkLag;
use crate::data::{self, Bins};
use crate::folder::Folder;
use crate::witness;
use checker_analysis::timeline::{Fault, Timeline};

/// Columns of most pictures.
const COLUMNS: usize = 480;
/// Phases drawn.
const PHASES: usize = 100;

/// The computed data of one run.
pub struct Facts<'a> {
    /// Name of the run's folder.
    pub name: &'a str,
    /// The history; empty where there is none.
    pub history: &'a History,
    /// The verdict, where there is one.
    pub verdict: Option<&'a Verdict>,
    /// The folder.
    pub folder: &'a Folder,
    /// End of the run in ns.
    pub end: i64,
    /// Faults, in order.
    pub faults: Vec<Fault>,
    /// Beginnings of phases.
    pub phases: Vec<(i64, String)>,
    /// Messages per bin.
    pub rates: Rates,
    /// Latencies of writes.
    pub latency: Latency,
    /// Unseen messages.
    pub unseen: Unseen,
    /// Staleness of reads.
    pub realtime_lag: RealtimeLag,
    /// Watermark lag.
    pub lag: WatermarkLag,
    /// What happened to the cluster.
    pub timeline: Timeline,
    /// Gaps.
    pub availability: Availability,
    /// Errors by code.
    pub errors: Vec<ErrorRow>,
    /// Operations that witnesses and stories name.
    pub lookup: Lookup<'a>,
    /// The times of anomalies.
    pub sightings: Vec<Sighting>,
    bins: Bins,
    latency_bins: Bins,
}

impl<'a> Facts<'a> {
    /// Full reads of every key, as the verdict counts them.
    pub fn passes(&self) -> u64 {
        self.verdict.map_or(0, |verdict| verdict.counts.passes)
    }

    /// Leader changes before the final restart of all brokers, by partition.
    pub fn leader_changes(&self) -> impl Iterator<Item = u64> {
        self.keys()
            .iter()
            .map(|key| self.timeline.leader_changes(key).count() as u64)
    }

    /// Computes the facts.
    pub fn gather(folder: &'a Folder, nothing: &'a History) -> Facts<'a> {
        let history = folder.history.as_ref().unwrap_or(nothing);
        let verdict = folder.verdict.as_ref();
        let end = data::end_of(history);
        let timeline = Timeline::of(history);
        let bins = Bins::of(end, COLUMNS);
        // Use wider bins for latency, because quantiles need several operations per bin.
        let sends = history.ops().iter();
        let sends = sends.filter(|op| op.function == Function::Send).count();
        let latency_bins = Bins::of(end, (sends / 3).clamp(40, COLUMNS / 2));
        let wanted = verdict.map_or_else(Vec::new, witness::operations);
        let lookup = Lookup::new(history, &wanted, end);
        let sightings = verdict.map_or_else(Vec::new, |verdict| {
            witness::sightings(verdict, |index| lookup.time(index))
        });
        let phases = history.phases.iter();
        Facts {
            name: &folder.name,
            history,
            verdict,
            folder,
            end,
            faults: faults(&timeline, verdict),
            phases: phases
                .take(PHASES)
                .map(|phase| (phase.at.time.max(0), phase.name.clone()))
                .collect(),
            rates: data::rate::rates(history, &bins),
            latency: data::latency::latency(history, &latency_bins),
            unseen: data::unseen::unseen(history, &bins),
            realtime_lag: data::realtime_lag::realtime_lag(history, &bins),
            lag: data::watermark::lag(history, &timeline, &bins),
            availability: data::availability::availability(history, &bins, GAP_FLOOR),
            errors: data::errors::errors(history, &bins),
            lookup,
            sightings,
            bins,
            latency_bins,
            timeline,
        }
    }

    /// The time axis for charts.
    pub fn time_axis(&self) -> TimeAxis<'_> {
        let first_incident = self.verdict.and_then(|verdict| verdict.incidents.first());
        TimeAxis {
            end: self.end,
            faults: &self.faults[..self.faults.len().min(DRAWN)],
            phases: &self.phases,
            suspects: first_incident.map_or(&[], |incident| &incident.faults),
        }
    }

    /// Names of keys.
    pub fn keys(&self) -> &Keys {
        self.history.keys()
    }

    /// The number of faults that took effect.
    pub(crate) fn effective_faults(&self) -> usize {
        self.faults
            .iter()
            .filter(|fault| fault.took_effect())
            .count()
    }

    /// All pictures, in the order of the page.
    pub fn pictures(&self) -> Vec<Picture> {
        let (time, bins) = (self.time_axis(), &self.bins);
        let names = Names::new(self.keys());
        let mut pictures = vec![
            lanes::lanes(time, &self.sightings),
            rate::written(time, bins, &self.rates),
            rate::read(time, bins, &self.rates),
            latency::quantiles(time, &self.latency_bins, &self.latency),
            latency::raw(time, &self.latency),
            unseen::unseen(time, bins, &names, &self.unseen),
            realtime_lag::by_partition(time, bins, &names, &self.realtime_lag),
            realtime_lag::by_consumer(time, bins, self.history, &self.realtime_lag),
            watermark::by_partition(time, bins, &names, &self.lag),
        ];
        let followers = self.folder.metrics.follower_lag(bins);
        if !followers.is_empty() {
            pictures.push(watermark::by_follower(time, bins, followers));
        }
        pictures.push(leaders::leaders(time, &names, &self.timeline));
        pictures.push(availability::availability(time, &names, &self.availability));
        pictures
    }

    /// A setting of the run, from the history's `config` or else from `run.json`.
    pub fn setting(&self, name: &str) -> Option<&Json> {
        setting(self.history, self.folder.run.as_ref(), name)
    }

    /// The ticks of the time axis, in ns.
    pub fn ticks(&self) -> Vec<i64> {
        scale::time_ticks(self.end)
    }
}

/// A setting of a run, from the history's `config` or else from `run.json`.
pub fn setting<'a>(history: &'a History, run: Option<&'a Json>, name: &str) -> Option<&'a Json> {
    let of_run = || run?.get(name).or_else(|| run?.get("config")?.get(name));
    let value = history.config.get(name).or_else(of_run);
    value.filter(|value| !value.is_null())
}
