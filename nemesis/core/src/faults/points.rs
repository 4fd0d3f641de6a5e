//! What the faults at points share: their patterns, and their requests to the disks and to the
//! proxies of object stores.

use std::collections::BTreeSet;

use futures_util::future::join_all;

use super::definition::Definition;
use crate::agent::disk::{Operation, PointReport, PointRequest, covers_point};
use crate::capability::Capability;
use crate::draw::Draw;
use crate::effect::resolve::Resolution;
use crate::effect::{Context, Failure, with_timeout};
use crate::executor::ExecutedFault;
use crate::faults::Action;
use crate::faults::definition::Runtimes;
use crate::node::NodeId;
use crate::shape::Target;

/// The field of a step that says that no disk has ever seen one of the fault's points.
pub(super) const NEVER_OCCURRED: &str = "never-occurred";
/// The field of a step that says that a crash has waited for its points until its time was up.
pub(super) const WAITED_IN_VAIN: &str = "waited-in-vain";
/// How many points a message lists.
const LISTED: usize = 3;

pub(super) const AT_POINTS: Definition = Definition {
    needs: &[
        Capability::FaultyDisks,
        Capability::Agent,
        Capability::DiskPoints,
    ],
    can_be_chained: true,
    runtimes: Runtimes::FUSE,
    ..Definition::BASE
};

/// Points that every broker has. A hunt replaces them by those that it has seen.
pub(super) fn draw_points(draw: &mut Draw) -> Vec<String> {
    let of_records: &[&str] = &["write *"];
    let of_files: &[&str] = &["create *", "rename *", "unlink *", "fsync *"];
    let patterns = draw.card("points", &[of_files, of_records]);
    patterns.iter().map(|&pattern| pattern.to_owned()).collect()
}

impl ExecutedFault {
    /// Whether it is a fault at points that has waited for all of them until its time was up.
    pub fn has_waited_for_points(&self) -> bool {
        let has_parked = self.measured["verified"]["parked"].is_object();
        has_parked || self.measured["about"][WAITED_IN_VAIN] == true
    }
}

impl Action {
    /// The patterns of the points at which it acts, if it is such a fault.
    pub fn points_mut(&mut self) -> Option<&mut Vec<String>> {
        match self {
            Self::KillAtPoint { points, .. }
            | Self::PowerLossAtPoint { points, .. }
            | Self::IoErrorAtPoint { points, .. }
            | Self::ParkAtPoint { points, .. } => Some(points),
            _ => None,
        }
    }
}

/// `leader of partition 0, at `write *``. `anybody` stands for a missing target.
pub(super) fn describe(target: Option<&Target>, anybody: &str, patterns: &[String]) -> String {
    let who = target.map_or(anybody.to_owned(), Target::to_string);
    match patterns.len() {
        ..=LISTED => format!("{who}, at `{}`", patterns.join("` or `")),
        _ => format!("{who}, at any of {} points", patterns.len()),
    }
}

pub(super) fn invalid_points(patterns: &[String]) -> Option<(&'static str, &'static str)> {
    let is_valid =
        |pattern: &String| pattern.starts_with('*') || Operation::of_point(pattern).is_some();
    let why = "`points` is a list such as [\"rename */N.log.swap > N.log\"]; each begins with \
               create, mkdir, rename, unlink, rmdir, write, truncate, fsync, open or read, or \
               with GET, HEAD, PUT, POST or DELETE, and then has a path";
    (patterns.is_empty() || !patterns.iter().all(is_valid)).then_some(("points", why))
}

/// The points of one fault on the disks of its targets.
pub(super) struct Points {
    pub tag: String,
    pub nodes: Vec<NodeId>,
    pub patterns: Vec<String>,
}

impl Points {
    /// Without a target, the fault concerns all brokers.
    pub fn resolve(resolution: &mut Resolution<'_>, patterns: &[String]) -> Self {
        if resolution.target.is_none() {
            resolution.targets = resolution.context.cluster.nodes();
        }
        if let [only] = patterns {
            resolution.record("point", only);
        }
        Self {
            tag: resolution.tag.to_owned(),
            nodes: resolution.targets.clone(),
            patterns: patterns.to_vec(),
        }
    }

    /// Sends a request to the places at which a node may reach the points: its disk, and the
    /// services.
    pub async fn send(
        &self,
        context: &Context,
        node: NodeId,
        request: &PointRequest,
    ) -> Result<PointReport, Failure> {
        let mut of_disk = Ok(PointReport::default());
        let mut of_services = None;
        if !self.patterns.iter().all(|pattern| is_of_http(pattern)) {
            let sent = context.cluster.disk_points(node, request);
            of_disk = with_timeout(node, "a request about the points of the disk", sent).await;
        }
        // A release must reach the services, even if the disk has failed.
        if self.patterns.iter().any(|pattern| is_of_http(pattern)) {
            let sent = context.cluster.http_points(node, request);
            let what = "a request about the points of services";
            of_services = Some(with_timeout(node, what, sent).await?);
        }
        let mut report = of_disk?;
        // If both have stopped, the report must not mix their points and paths.
        if let Some(of_services) = of_services.filter(|_| report.path.is_none()) {
            report.add(of_services);
        }
        Ok(report)
    }

    /// Sends a request for each node. A failure of one does not keep it from the others.
    pub(crate) async fn send_to_all(
        &self,
        context: &Context,
        request: &PointRequest,
    ) -> Result<Vec<(NodeId, PointReport)>, Failure> {
        let ask = |&node| async move { Ok((node, self.send(context, node, request).await?)) };
        join_all(self.nodes.iter().map(ask))
            .await
            .into_iter()
            .collect()
    }

    /// The present state of the fault on each node.
    pub async fn reports(&self, context: &Context) -> Result<Vec<(NodeId, PointReport)>, Failure> {
        let tag = self.tag.clone();
        let status = PointRequest::Status { tag };
        self.send_to_all(context, &status).await
    }

    pub fn release(&self) -> PointRequest {
        let tag = self.tag.clone();
        PointRequest::Release { tag }
    }

    /// If none of the points has occurred on any broker since the disks were mounted, says so,
    /// and lists the nearest that have.
    pub(crate) async fn why_they_never_occur(
        &self,
        context: &Context,
    ) -> Result<Option<String>, Failure> {
        let mut seen = BTreeSet::new();
        let nodes = context.cluster.nodes().into_iter();
        for node in BTreeSet::from_iter(nodes.chain(self.nodes.iter().copied())) {
            let report = self.send(context, node, &PointRequest::List).await?;
            seen.extend(report.points.into_keys());
        }
        Ok(never_occurred(&self.patterns, &seen))
    }
}

fn is_of_http(pattern: &str) -> bool {
    Operation::of_point(pattern).is_some_and(Operation::is_of_http)
}

fn never_occurred(patterns: &[String], seen: &BTreeSet<String>) -> Option<String> {
    let has_occurred = |pattern: &String| seen.iter().any(|point| covers_point(pattern, point));
    if patterns.iter().any(has_occurred) {
        return None;
    }
    let first = patterns.first()?;
    let mut nearest = Vec::from_iter(seen);
    // A short point resembles every pattern with a `*`, unless what they share counts first.
    let likeness = |point: &str| {
        let has_pair = |pair: &&[u8]| point.as_bytes().windows(2).any(|own| own == *pair);
        let shared = first.as_bytes().windows(2).filter(has_pair).count();
        shared as f64 + strsim::sorensen_dice(first, point)
    };
    nearest.sort_by(|one, other| likeness(other).total_cmp(&likeness(one)));
    let nearest = nearest.iter().take(LISTED);
    let nearest = Vec::from_iter(nearest.map(|point| format!("`{point}`"))).join(", ");
    let what = match patterns.len() {
        1 => format!("the point `{first}` never occurred"),
        count => format!("neither `{first}` nor any other of its {count} points ever occurred"),
    };
    Some(match seen.is_empty() {
        true => format!("{what}, and no other point did either"),
        false => format!("{what}; the nearest points are {nearest}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_that_never_occurred_is_answered_with_the_nearest() {
        let seen = [
            "fsync / [main]",
            "fsync /t-N/N.log [flusher]",
            "mkdir /t-N [main]",
            "rename /t-N/N.log.swap > N.log [cleaner]",
            "write /state [main]",
        ];
        let seen = BTreeSet::from(seen.map(str::to_owned));
        let why = |pattern: &str| never_occurred(&[pattern.to_owned()], &seen);
        assert_eq!(why("rename *.swap > N.log"), None);
        for (pattern, nearest) in [
            ("rename *.swp > N.log", "rename /t-N/N.log.swap"),
            ("fsync *.lgo", "fsync /t-N/N.log"),
        ] {
            let why = why(pattern).unwrap();
            assert!(why.contains(&format!("points are `{nearest}")), "{why}");
        }
    }
}
