//! The ledger of a hunt: the points at which it has seen brokers use their disks or object stores,
//! and what it has tried at each. Plans get the least tried, and a later hunt can continue it.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;

use harness_base::source;
use harness_run::results::ci::Shard;
use nemesis_core::agent::disk::Operation;
use nemesis_core::executor::ExecutedFault;
use nemesis_core::{Action, FaultKind};
use serde::{Deserialize, Serialize};

use crate::Plan;

const FORMAT: u32 = 1;
/// Waiting for a point in vain this often counts as one try. Otherwise the points that cannot be
/// provoked would take all the time.
const MISSES_PER_TRY: u64 = 4;
/// A plan gets at least this many points, so that a few that cannot be provoked do not idle it.
const FEWEST_POINTS: usize = 20;
/// A point of another shard counts as tried this often. It is not left out, because that shard may
/// never see it.
const TRIES_OF_OTHER_SHARDS: u64 = 3;

/// The contents of the file of `--ledger`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    format: u32,
    points: BTreeMap<String, Tries>,
    /// The share of the points that this hunt tries first.
    #[serde(skip)]
    shard: Option<Shard>,
}

/// What has happened at one point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Tries {
    /// How often a broker has reached it.
    occurrences: u64,
    kills: u64,
    power_losses: u64,
    errors: u64,
    /// The faults that have parked a thread there.
    parks: u64,
    /// The crashes and errors that have waited for it in vain.
    misses: u64,
    /// The same for parks, which wait less long and restart no broker.
    missed_parks: u64,
}

/// How much of a ledger has been tried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Coverage {
    pub seen: usize,
    /// Those of them that change what is stored.
    pub changing: usize,
    /// Those at which a broker was killed or lost power.
    pub crashed: usize,
    pub failed: usize,
    pub parked: usize,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            format: FORMAT,
            points: BTreeMap::new(),
            shard: None,
        }
    }
}

impl Tries {
    fn combined(self, other: Self, combine: fn(u64, u64) -> u64) -> Self {
        Self {
            occurrences: combine(self.occurrences, other.occurrences),
            kills: combine(self.kills, other.kills),
            power_losses: combine(self.power_losses, other.power_losses),
            errors: combine(self.errors, other.errors),
            parks: combine(self.parks, other.parks),
            misses: combine(self.misses, other.misses),
            missed_parks: combine(self.missed_parks, other.missed_parks),
        }
    }

    fn crashes(&self) -> u64 {
        self.kills + self.power_losses
    }

    fn counter(&mut self, kind: FaultKind) -> &mut u64 {
        match kind {
            FaultKind::PowerLossAtPoint => &mut self.power_losses,
            FaultKind::IoErrorAtPoint => &mut self.errors,
            FaultKind::ParkAtPoint => &mut self.parks,
            _ => &mut self.kills,
        }
    }

    fn misses_of(&mut self, kind: FaultKind) -> &mut u64 {
        match kind {
            FaultKind::ParkAtPoint => &mut self.missed_parks,
            _ => &mut self.misses,
        }
    }

    /// The faults like this one that have acted there. Both sorts of crash count as alike.
    fn alike(mut self, kind: FaultKind) -> u64 {
        match kind {
            FaultKind::KillAtPoint | FaultKind::PowerLossAtPoint => self.crashes(),
            _ => *self.counter(kind),
        }
    }

    fn effort(mut self, kind: FaultKind) -> u64 {
        self.alike(kind) + *self.misses_of(kind) / MISSES_PER_TRY
    }
}

/// The operation of a point and the name of its file. The same code often uses such a file in
/// several directories and threads.
fn operation_and_file(point: &str) -> (Option<Operation>, &str) {
    let without_thread = point.rsplit_once(" [").map_or(point, |(rest, _)| rest);
    let file = without_thread.rsplit('/').next().unwrap_or_default();
    (Operation::of_point(point), file)
}

/// Whether a fault of this kind makes sense at a point.
fn suits(point: &str, kind: FaultKind) -> bool {
    match kind {
        FaultKind::ParkAtPoint | FaultKind::IoErrorAtPoint => true,
        // A broker on an object store may have no disk.
        FaultKind::PowerLossAtPoint => changes_disk(point) && !is_of_http(point),
        // A crash before a read leaves the same disk as one before the next change.
        _ => changes_disk(point),
    }
}

pub(crate) fn is_of_http(point: &str) -> bool {
    Operation::of_point(point).is_some_and(Operation::is_of_http)
}

fn changes_disk(point: &str) -> bool {
    Operation::of_point(point).is_some_and(Operation::changes_disk)
}

impl Ledger {
    /// Reads a file. One that does not exist yet is an empty ledger.
    pub fn read(path: &Path) -> Result<Self, String> {
        let name = path.display();
        let folder = path.parent().filter(|folder| *folder != Path::new(""));
        if folder.is_some_and(|folder| !folder.is_dir()) {
            return Err(format!(
                "{name} cannot be written, because its folder does not exist"
            ));
        }
        let text = match source::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            read => read.map_err(|error| format!("{name} cannot be read: {error}"))?,
        };
        let fix = "give the file that an earlier hunt has written, or a new name";
        let ledger: Self = serde_json::from_str(&text)
            .map_err(|error| format!("{name} is not a ledger of points: {error}; {fix}"))?;
        match ledger.format {
            FORMAT => Ok(ledger),
            newer => Err(format!(
                "{name} has format {newer}, and this release reads format {FORMAT}; {fix}"
            )),
        }
    }

    /// Replaces the file as a whole, so that an interrupt leaves the old or the new one.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        let mut unfinished = path.as_os_str().to_owned();
        unfinished.push(".new");
        let text = serde_json::to_string_pretty(self)? + "\n";
        std::fs::write(&unfinished, harness_base::output::without_secrets(&text))?;
        std::fs::rename(&unfinished, path)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.points.is_empty()
    }

    /// Divides the points among shards, and makes plans get those of this one.
    pub fn divide(&mut self, shard: Shard) {
        self.shard = Some(shard);
    }

    fn is_of_other_shard(&self, point: &str) -> bool {
        self.shard.is_some_and(|shard| !shard.owns(point))
    }

    /// What has been added since it was `earlier`.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let mut added = self.clone();
        added.combine(earlier, u64::saturating_sub);
        added.points.retain(|_, tries| *tries != Tries::default());
        added
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.combine(other, u64::saturating_add);
    }

    fn combine(&mut self, other: &Self, combine: fn(u64, u64) -> u64) {
        for (point, theirs) in &other.points {
            let tries = self.points.entry(point.clone()).or_default();
            *tries = tries.combined(*theirs, combine);
        }
    }

    /// Up to `most` of the points that faults of a kind have tried least, the rarest first.
    /// `shuffle` orders those that tie.
    pub(crate) fn least_tried(
        &self,
        kind: FaultKind,
        most: usize,
        shuffle: impl FnOnce(&mut [&String]),
    ) -> Vec<String> {
        let mut tries_of_files = HashMap::new();
        for (point, tries) in &self.points {
            *tries_of_files.entry(operation_and_file(point)).or_insert(0) += tries.alike(kind);
        }
        let effort = |point: &String| {
            let elsewhere = u64::from(self.is_of_other_shard(point)) * TRIES_OF_OTHER_SHARDS;
            self.points[point].effort(kind) + elsewhere
        };

        let mut points = Vec::from_iter(self.points.keys().filter(|point| suits(point, kind)));
        shuffle(&mut points);
        points.sort_by_key(|&point| (effort(point), tries_of_files[&operation_and_file(point)]));

        let least = points.first().map(|point| effort(point));
        points.retain(|point| !self.is_of_other_shard(point) || Some(effort(point)) == least);
        let ties = points.iter().filter(|point| Some(effort(point)) == least);
        points.truncate(ties.count().max(FEWEST_POINTS).min(most));
        points.sort_by_key(|&point| self.points[point].occurrences);
        points.into_iter().cloned().collect()
    }

    /// Takes in how often each point occurred in a run, and what its faults did there.
    pub(crate) fn record(&mut self, seen: &BTreeMap<String, u64>, faults: &[ExecutedFault]) {
        for (point, count) in seen {
            self.points.entry(point.clone()).or_default().occurrences += count;
        }
        for executed in faults {
            let mut action = executed.fault.action.clone();
            let kind = action.kind();
            let Some(given) = action.points_mut() else {
                continue;
            };
            let reached = reached(executed);
            let missed = given.iter().filter(|point| !reached.contains(point));
            for point in missed.filter(|_| executed.has_waited_for_points()) {
                if let Some(tries) = self.points.get_mut(point) {
                    *tries.misses_of(kind) += 1;
                }
            }
            for point in reached {
                *self.points.entry(point).or_default().counter(kind) += 1;
            }
        }
    }

    /// `None` if it has no point.
    pub fn coverage(&self) -> Option<Coverage> {
        let count = |is_counted: fn(&str, &Tries) -> bool| {
            let points = self.points.iter();
            points
                .filter(|(point, tries)| is_counted(point, tries))
                .count()
        };
        (!self.points.is_empty()).then(|| Coverage {
            seen: self.points.len(),
            changing: count(|point, _| changes_disk(point)),
            crashed: count(|point, tries| changes_disk(point) && tries.crashes() > 0),
            failed: count(|_, tries| tries.errors > 0),
            parked: count(|_, tries| tries.parks > 0),
        })
    }
}

/// The points at which a fault has acted.
fn reached(executed: &ExecutedFault) -> Vec<String> {
    let measured = &executed.measured;
    if let Some(parked) = measured["verified"]["parked"].as_object() {
        return parked.keys().cloned().collect();
    }
    let point = measured["about"]["point"].as_str();
    let point = point.filter(|_| executed.effective_ms.is_some());
    Vec::from_iter(point.map(str::to_owned))
}

/// Such a crash counts the operations at all its points, so it needs them all.
fn skips_operations(action: &Action) -> bool {
    matches!(
        action,
        Action::KillAtPoint { skip: 1.., .. }
            | Action::PowerLossAtPoint { skip: 1.., .. }
            | Action::IoErrorAtPoint { skip: 1.., .. }
    )
}

/// Gives each fault of a plan only the points at which it acted in a run, so that a repetition
/// crashes where that run did.
pub(crate) fn narrow_points(plan: &mut Plan, faults: &[ExecutedFault]) {
    for fault in &mut plan.faults {
        if skips_operations(&fault.action) {
            continue;
        }
        let executed = faults.iter().find(|executed| executed.fault.id == fault.id);
        let reached = executed.map(reached).unwrap_or_default();
        if let Some(points) = fault.action.points_mut().filter(|_| !reached.is_empty()) {
            *points = reached;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const POINTS: [&str; 4] = [
        "create /a [t]",
        "fsync /a [t]",
        "read /a [t]",
        "write /a [t]",
    ];

    fn kill(points: &[&str], reached: Option<&str>) -> ExecutedFault {
        let executed = json!({
            "id": 1, "at-ms": 0, "for-ms": 1, "kind": "kill-at-point", "points": points,
            "within-ms": 1, "targets": [], "effective-ms": reached.map(|_| 5),
            "measured": {"about": {"point": reached, "waited-in-vain": reached.is_none()}},
        });
        serde_json::from_value(executed).unwrap()
    }

    fn ledger() -> Ledger {
        let mut ledger = Ledger::default();
        ledger.record(&POINTS.map(|point| (point.to_owned(), 1)).into(), &[]);
        ledger
    }

    fn order(ledger: &Ledger, kind: FaultKind) -> Vec<String> {
        ledger.least_tried(kind, usize::MAX, |_| {})
    }

    #[test]
    fn a_point_that_was_tried_or_often_missed_comes_last() {
        let [create, fsync, _, write] = POINTS;
        let mut ledger = ledger();
        ledger.record(&BTreeMap::new(), &[kill(&[create, fsync], Some(create))]);
        assert_eq!(
            order(&ledger, FaultKind::KillAtPoint),
            [fsync, write, create]
        );
        assert_eq!(order(&ledger, FaultKind::ParkAtPoint), POINTS);

        let misses = vec![kill(&[fsync], None); 2 * MISSES_PER_TRY as usize];
        ledger.record(&BTreeMap::new(), &misses);
        assert_eq!(
            order(&ledger, FaultKind::PowerLossAtPoint),
            [write, create, fsync]
        );
        let coverage = ledger.coverage().unwrap();
        assert_eq!(
            (coverage.crashed, coverage.changing, coverage.seen),
            (1, 3, 4)
        );
    }

    #[test]
    fn another_kind_of_file_is_tried_first_and_rare_points_are_listed_first() {
        let [tried, same_file, frequent, rare] = [
            "write /a/log [t]",
            "write /b/log [u]",
            "write /a/index [t]",
            "PUT /bucket/N",
        ];
        let counts = [(tried, 1), (same_file, 1), (frequent, 900), (rare, 2)];
        let counts = counts.map(|(point, count)| (point.to_owned(), count));
        let mut ledger = Ledger::default();
        ledger.record(&counts.into(), &[kill(&[tried], Some(tried))]);
        let two = |kind| ledger.least_tried(kind, 2, |_| {});
        assert_eq!(two(FaultKind::KillAtPoint), [rare, frequent]);
        assert_eq!(two(FaultKind::PowerLossAtPoint), [same_file, frequent]);
    }

    #[test]
    fn shards_divide_the_points_until_they_have_tried_their_own() {
        let seen = BTreeMap::from_iter((10..50).map(|file| (format!("write /{file} [t]"), 1)));
        let mut of_all_shards = Vec::new();
        for shard in Shard::try_from((1, 4)).unwrap().all() {
            let mut ledger = Ledger::default();
            ledger.divide(shard);
            ledger.record(&seen, &[]);
            let own = order(&ledger, FaultKind::KillAtPoint);
            for point in &own {
                let kills = vec![kill(&[point], Some(point)); TRIES_OF_OTHER_SHARDS as usize];
                ledger.record(&BTreeMap::new(), &kills);
            }
            assert_eq!(order(&ledger, FaultKind::KillAtPoint).len(), seen.len());
            of_all_shards.extend(own);
        }
        of_all_shards.sort();
        assert_eq!(of_all_shards, Vec::from_iter(seen.into_keys()));
    }

    #[test]
    fn a_fault_that_never_waited_misses_no_point() {
        let mut skipped = kill(&POINTS, None);
        skipped.measured = json!({});
        let mut after = ledger();
        after.record(&BTreeMap::new(), &[skipped]);
        assert_eq!(after, ledger());
    }

    #[test]
    fn a_later_hunt_continues_the_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("ledger.json");
        assert_eq!(Ledger::read(&path), Ok(Ledger::default()));
        ledger().write(&path).unwrap();
        assert_eq!(Ledger::read(&path), Ok(ledger()));
        std::fs::write(&path, "[[accepted]]").unwrap();
        let why = Ledger::read(&path).unwrap_err();
        assert!(why.contains("ledger.json is not a ledger"), "{why}");
    }

    #[test]
    fn a_failed_plan_keeps_only_the_point_at_which_it_crashed() {
        let executed = kill(&POINTS, Some(POINTS[1]));
        let mut plan = Plan::default();
        plan.faults.push(executed.fault.clone());
        narrow_points(&mut plan, &[executed]);
        assert_eq!(plan.faults[0].action.points_mut().unwrap(), &[POINTS[1]]);
    }
}
