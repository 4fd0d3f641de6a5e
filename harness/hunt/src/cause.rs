//! What causes the failure of a shrunk plan: which faults and settings matter, and when a simulated
//! failure became certain. The types are the parts of `cause.json`.

use rand::SeedableRng as _;
use rand::seq::SliceRandom as _;
use rand_chacha::ChaCha8Rng;
use serde::Serialize;

use crate::statistics::{ALPHA, Rate, holm};
use crate::{Experiments, Plan, Trial};

/// The times at which a run is first branched.
const POINTS: u64 = 10;
/// How often it is finished from each.
const BRANCHES: u64 = 20;
/// The moment is narrowed down to this.
const RESOLUTION_MS: u64 = 20;

/// What a change of the plan does to its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Effect {
    LessOften,
    MoreOften,
    /// The runs do not tell. That is no evidence that the change is irrelevant.
    Undecided,
}

/// One change of the plan.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Condition {
    pub change: String,
    pub rate: Rate,
    /// Fisher's exact test against the unchanged plan, corrected by Holm's method.
    pub p: f64,
    pub effect: Effect,
}

/// The failure rates of a plan and of its changes.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Conditions {
    pub unchanged: Rate,
    pub conditions: Vec<Condition>,
    /// Changes that cannot be run, or under which a correct cluster may fail too.
    pub untested: Vec<String>,
}

/// The plan without each fault, and with each setting back at its default.
#[must_use]
pub fn changes(plan: &Plan) -> Vec<(String, Plan)> {
    let faults = plan.faults.iter().map(|fault| {
        let (id, kind) = (fault.id, fault.action.kind());
        (format!("without fault {id} ({kind})"), plan.without(&[id]))
    });
    let settings = plan.optional_settings();
    let settings = settings.map(|it| (format!("without {it}"), plan.without_setting(it)));
    faults.chain(settings).collect()
}

/// Runs the plan and each of its [`changes`] `runs` times. The number is fixed beforehand, and the
/// order is random, because the load of a machine drifts.
pub fn conditions(plan: &Plan, runs: u64, experiments: &mut dyn Experiments) -> Conditions {
    let (tested, untested): (Vec<_>, Vec<_>) =
        (changes(plan).into_iter()).partition(|(_, plan)| experiments.admits(plan));
    let plans = Vec::from_iter(
        [plan]
            .into_iter()
            .chain(tested.iter().map(|(_, plan)| plan)),
    );
    let mut rng = ChaCha8Rng::seed_from_u64(experiments.fresh_seed());
    let mut order = Vec::new();
    for _ in 0..runs {
        let mut round = Vec::from_iter(0..plans.len());
        round.shuffle(&mut rng);
        order.extend(round);
    }
    let trial = |row: &usize| Trial::new(plans[*row].clone(), experiments.fresh_seed());
    let trials = Vec::from_iter(order.iter().map(trial));
    let results = experiments.run(&trials, false);
    let rate = |row| {
        let all = order.iter().zip(&results);
        Rate::of(all.filter(|(it, _)| **it == row).map(|(_, fails)| *fails))
    };
    let (unchanged, rates) = (rate(0), Vec::from_iter((1..plans.len()).map(rate)));
    let corrected = holm(&Vec::from_iter(rates.iter().map(|it| it.fisher(unchanged))));
    let rows = tested.iter().zip(rates).zip(corrected);
    let conditions = rows.map(|(((change, _), rate), p)| Condition {
        change: change.clone(),
        rate,
        p,
        effect: match rate.share() < unchanged.share() {
            _ if p > ALPHA => Effect::Undecided,
            true => Effect::LessOften,
            false => Effect::MoreOften,
        },
    });
    let why = "the rest of the plan cannot run like that, or the cluster would promise nothing";
    Conditions {
        unchanged,
        conditions: conditions.collect(),
        untested: (untested
            .iter()
            .map(|(change, _)| format!("{change}: {why}")))
        .collect(),
    }
}

/// How often a run fails that is replayed up to a time, and then finished with other seeds.
#[derive(Clone, Copy, Debug, Serialize)]
#[non_exhaustive]
pub struct Point {
    pub ms: u64,
    pub rate: Rate,
}

/// A span of the main phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Moment {
    pub from_ms: u64,
    pub to_ms: u64,
}

/// How a failure became certain over time.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub struct Timeline {
    pub with_later_faults: Vec<Point>,
    /// With all faults healed at that time, which shows when the damage was done.
    pub without_later_faults: Vec<Point>,
    pub moment: Option<Moment>,
    pub sentence: String,
}

/// Branches a failing simulation at times up to `end_ms`, and narrows down the steepest rise.
pub fn timeline(failing: &Trial, end_ms: u64, experiments: &mut dyn Experiments) -> Timeline {
    let mut point = |ms, heals_at_branch| {
        let branch = |_| Trial {
            branch: Some((ms, experiments.fresh_seed())),
            heals_at_branch,
            ..failing.clone()
        };
        let trials = Vec::from_iter((0..BRANCHES).map(branch));
        let rate = Rate::of(experiments.run(&trials, false));
        (rate.runs > 0).then_some(Point { ms, rate })
    };
    let times = || (0..=POINTS).map(|step| end_ms * step / POINTS);
    let mut healed = Vec::from_iter(times().filter_map(|ms| point(ms, true)));
    // Samples of a constant probability rise and fall too.
    let ends = healed.first().zip(healed.last());
    let rises = ends.is_some_and(|(first, last)| first.rate.fisher(last.rate) <= ALPHA);
    let mut step = decisive_step(&healed).filter(|_| rises);
    while let Some((from, to)) = step.filter(|(from, to)| to.ms - from.ms > RESOLUTION_MS) {
        let middle = point(from.ms.midpoint(to.ms), true);
        let Some(middle) = middle.filter(|it| it.rate.runs == BRANCHES) else {
            break;
        };
        healed.push(middle);
        step = decisive_step(&[from, middle, to]);
    }
    healed.sort_by_key(|point| point.ms);
    let with_later_faults = Vec::from_iter(times().filter_map(|ms| point(ms, false)));
    Timeline {
        sentence: sentence(&healed, step),
        moment: step.map(|(from, to)| Moment {
            from_ms: from.ms,
            to_ms: to.ms,
        }),
        with_later_faults,
        without_later_faults: healed,
    }
}

fn is_certain(point: &Point) -> bool {
    point.rate.failed == BRANCHES
}

/// The step after which every branch fails, or else the steepest rise.
fn decisive_step(points: &[Point]) -> Option<(Point, Point)> {
    let steps = points.windows(2).map(|pair| (pair[0], pair[1]));
    if points.last().is_some_and(is_certain) {
        return steps.rev().find(|(from, _)| !is_certain(from));
    }
    let rise = |(from, to): &(Point, Point)| to.rate.share() - from.rate.share();
    let rises = steps.filter(|step| rise(step) > 0.0);
    rises.max_by(|a, b| rise(a).total_cmp(&rise(b)))
}

fn sentence(points: &[Point], step: Option<(Point, Point)>) -> String {
    let seconds = |point: Point| format!("{:.2} s", point.ms as f64 / 1e3);
    let Some((from, to)) = step else {
        return match points.first() {
            Some(first) if first.rate.failed > 0 => format!(
                "No moment stands out: without any fault, {} runs fail.",
                first.rate
            ),
            Some(_) => "No moment was found: too few variations of this run fail.".to_owned(),
            None => "No moment was tried.".to_owned(),
        };
    };
    let claim = match is_certain(&to) {
        true => format!("The failure was certain from {} on", seconds(to)),
        false => format!(
            "The failure was never certain, and its probability rose most at {}",
            seconds(to)
        ),
    };
    format!(
        "{claim}. With all faults healed then, {} runs fail; with all healed at {}, {} do.",
        to.rate,
        seconds(from),
        from.rate
    )
}

#[cfg(test)]
mod tests {
    use harness_base::flag::Setting;
    use nemesis_core::FaultKind;

    use super::*;
    use crate::experiment::tests::model;
    use crate::fixtures::{ACKS, RATE, kill, pause};

    fn plan() -> Plan {
        let mut plan = Plan {
            settings: [Setting::of(&ACKS, 1), Setting::of(&RATE, 5)]
                .into_iter()
                .collect(),
            ..Plan::default()
        };
        plan.push(1_000, 500, kill());
        plan.push(2_000, 500, pause());
        plan
    }

    #[test]
    fn only_what_changes_the_rate_matters() {
        let fails = |trial: &Trial| {
            let is_lucky = trial.seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 63 == 0;
            trial.plan.kinds().contains(&FaultKind::Kill)
                && (is_lucky || !trial.plan.settings.is_given(&ACKS))
        };
        let found = conditions(&plan(), 40, &mut model(fails));
        let effects = Vec::from_iter(found.conditions.iter().map(|it| (&*it.change, it.effect)));
        let expected = [
            ("without fault 1 (kill)", Effect::LessOften),
            ("without fault 2 (pause)", Effect::Undecided),
            ("without --acks=1", Effect::MoreOften),
        ];
        assert_eq!(effects, expected);
        assert_eq!(found.unchanged.runs, 40);
    }

    #[test]
    fn the_moment_is_where_healing_comes_too_late() {
        let fails = |trial: &Trial| trial.branch.is_some_and(|(ms, _)| ms >= 3_333);
        let found = timeline(&Trial::new(plan(), 1), 8_000, &mut model(fails));
        let moment = found.moment.expect("a moment");
        assert!((moment.from_ms + 1..=moment.to_ms).contains(&3_333));
        assert!(moment.to_ms - moment.from_ms <= RESOLUTION_MS);
        assert!(
            found
                .sentence
                .starts_with("The failure was certain from 3.3")
        );
    }

    #[test]
    fn a_constant_probability_has_no_moment() {
        let fails = |trial: &Trial| trial.branch.is_some_and(|(_, seed)| seed % 7 < 3);
        let found = timeline(&Trial::new(plan(), 1), 8_000, &mut model(fails));
        assert_eq!(found.moment, None);
    }

    #[test]
    fn a_failure_that_needs_no_fault_has_no_moment() {
        let found = timeline(&Trial::new(plan(), 1), 8_000, &mut model(|_| true));
        assert_eq!(found.moment, None);
        assert!(found.sentence.contains("without any fault"));
    }
}
