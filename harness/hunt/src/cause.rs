//! What causes the failure of a shrunk plan: which faults and settings matter, and when a simulated
//! failure became certain. The types are the parts of `cause.json`.

use harness_run::Branch;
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
pub enum Effect {
    LessOften,
    MoreOften,
    /// The runs do not tell. That is no evidence that the change is irrelevant.
    Undecided,
}

/// One change of the plan.
#[derive(Clone, Debug, Serialize)]
pub struct Condition {
    pub change: String,
    pub rate: Rate,
    /// Fisher's exact test against the unchanged plan, corrected by Holm's method.
    pub p: f64,
    pub effect: Effect,
}

/// The failure rates of a plan and of its changes.
#[derive(Clone, Debug, Serialize)]
pub struct Conditions {
    pub unchanged: Rate,
    pub conditions: Vec<Condition>,
    /// Changes that cannot be run, or under which a correct cluster may fail too.
    pub untested: Vec<String>,
}

/// A plan that differs from the failing one in one thing.
pub struct Change {
    pub description: String,
    pub plan: Plan,
}

/// The plan without each fault, and with each setting back at its default.
pub fn changes(plan: &Plan) -> Vec<Change> {
    let of_faults = plan.faults.iter().map(|fault| Change {
        description: format!("without fault {} ({})", fault.id, fault.action.kind()),
        plan: plan.without(&[fault.id]),
    });
    let of_settings = plan.optional_settings().map(|setting| Change {
        description: format!("without {setting}"),
        plan: plan.without_setting(setting),
    });
    of_faults.chain(of_settings).collect()
}

/// Runs the plan and each of its [`changes`] `runs` times, and compares their failure rates.
pub fn conditions(plan: &Plan, runs: u64, experiments: &mut dyn Experiments) -> Conditions {
    let mut tested = Vec::new();
    let mut untested = Vec::new();
    for change in changes(plan) {
        if experiments.admits(&change.plan) {
            tested.push(change);
        } else {
            untested.push(format!(
                "{}: the rest of the plan cannot run with this change, or the cluster would \
                 promise nothing",
                change.description
            ));
        }
    }

    let mut plans = vec![plan];
    plans.extend(tested.iter().map(|change| &change.plan));
    let mut rates = measure_in_random_order(&plans, runs, experiments);
    let unchanged = rates.remove(0);

    let p_values = Vec::from_iter(rates.iter().map(|rate| rate.fisher(unchanged)));
    let corrected = holm(&p_values);
    let mut conditions = Vec::new();
    for (change, (rate, p)) in tested.into_iter().zip(rates.into_iter().zip(corrected)) {
        let effect = if p > ALPHA {
            Effect::Undecided
        } else if rate.share() < unchanged.share() {
            Effect::LessOften
        } else {
            Effect::MoreOften
        };
        conditions.push(Condition {
            change: change.description,
            rate,
            p,
            effect,
        });
    }
    Conditions {
        unchanged,
        conditions,
        untested,
    }
}

/// The failure rate of each plan. The number of runs is fixed beforehand, and their order is
/// random, because the load of a machine drifts.
fn measure_in_random_order(
    plans: &[&Plan],
    runs: u64,
    experiments: &mut dyn Experiments,
) -> Vec<Rate> {
    let mut rng = ChaCha8Rng::seed_from_u64(experiments.fresh_seed());
    let mut order = Vec::new();
    for _ in 0..runs {
        let mut round = Vec::from_iter(0..plans.len());
        round.shuffle(&mut rng);
        order.extend(round);
    }
    let mut trials = Vec::new();
    for &plan in &order {
        trials.push(Trial::new(plans[plan].clone(), experiments.fresh_seed()));
    }
    let mut results_by_plan = vec![Vec::new(); plans.len()];
    for (plan, attempt) in order.into_iter().zip(experiments.run(&trials)) {
        results_by_plan[plan].push(attempt.shows);
    }
    results_by_plan.into_iter().map(Rate::of).collect()
}

/// How often a run fails that is replayed up to a time, and then finished with other seeds.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Point {
    pub ms: u64,
    pub rate: Rate,
}

/// A span of the main phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Moment {
    pub from_ms: u64,
    pub to_ms: u64,
}

/// How a failure became certain over time.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Timeline {
    pub with_later_faults: Vec<Point>,
    /// With all faults healed at that time, which shows when the damage was done.
    pub without_later_faults: Vec<Point>,
    pub moment: Option<Moment>,
    pub sentence: String,
}

/// Two neighbouring points.
#[derive(Clone, Copy)]
struct Step {
    from: Point,
    to: Point,
}

impl Step {
    fn rise(&self) -> f64 {
        self.to.rate.share() - self.from.rate.share()
    }
}

/// What becomes of the faults of a run when it is branched.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LaterFaults {
    Kept,
    Healed,
}

/// Replays a failing simulation up to some time, and finishes it with other seeds.
struct Brancher<'a> {
    failing: &'a Trial,
    end_ms: u64,
    experiments: &'a mut dyn Experiments,
}

/// Branches a failing simulation at times up to `end_ms`, and narrows down the steepest rise.
pub fn timeline(failing: &Trial, end_ms: u64, experiments: &mut dyn Experiments) -> Timeline {
    let mut brancher = Brancher {
        failing,
        end_ms,
        experiments,
    };
    let mut healed = brancher.at_even_times(LaterFaults::Healed);
    let step = brancher.narrow_down(&mut healed);
    healed.sort_by_key(|point| point.ms);
    let with_later_faults = brancher.at_even_times(LaterFaults::Kept);
    Timeline {
        sentence: sentence(&healed, step),
        moment: step.map(|step| Moment {
            from_ms: step.from.ms,
            to_ms: step.to.ms,
        }),
        with_later_faults,
        without_later_faults: healed,
    }
}

impl Brancher<'_> {
    /// `None` if there was no time for any branch.
    fn at(&mut self, ms: u64, later_faults: LaterFaults) -> Option<Point> {
        let mut trials = Vec::new();
        for _ in 0..BRANCHES {
            let mut trial = self.failing.clone();
            trial.branch = Some(Branch {
                at_ms: ms,
                seed: self.experiments.fresh_seed(),
                heals: later_faults == LaterFaults::Healed,
            });
            trials.push(trial);
        }
        let attempts = self.experiments.run(&trials);
        let rate = Rate::of(attempts.iter().map(|attempt| attempt.shows));
        (rate.runs > 0).then_some(Point { ms, rate })
    }

    fn at_even_times(&mut self, later_faults: LaterFaults) -> Vec<Point> {
        let mut points = Vec::new();
        for number in 0..=POINTS {
            points.extend(self.at(self.end_ms * number / POINTS, later_faults));
        }
        points
    }

    /// Bisects the decisive step, and adds the new points to `healed`.
    fn narrow_down(&mut self, healed: &mut Vec<Point>) -> Option<Step> {
        // Samples of a constant probability rise and fall too.
        let is_constant = healed.first()?.rate.fisher(healed.last()?.rate) > ALPHA;
        if is_constant {
            return None;
        }
        let mut step = decisive_step(healed)?;
        while step.to.ms - step.from.ms > RESOLUTION_MS {
            let middle = self.at(step.from.ms.midpoint(step.to.ms), LaterFaults::Healed);
            let Some(middle) = middle.filter(|point| point.rate.runs == BRANCHES) else {
                break;
            };
            healed.push(middle);
            step = decisive_step(&[step.from, middle, step.to])?;
        }
        Some(step)
    }
}

fn is_certain(point: &Point) -> bool {
    point.rate.failed == BRANCHES
}

/// The step after which every branch fails, or else the steepest rise.
fn decisive_step(points: &[Point]) -> Option<Step> {
    let neighbours = points.iter().zip(points.iter().skip(1));
    let mut steps = neighbours.map(|(&from, &to)| Step { from, to });
    if points.last().is_some_and(is_certain) {
        return steps.rfind(|step| !is_certain(&step.from));
    }
    let rises = steps.filter(|step| step.rise() > 0.0);
    rises.max_by(|one, other| one.rise().total_cmp(&other.rise()))
}

fn sentence(points: &[Point], step: Option<Step>) -> String {
    let seconds = |point: Point| format!("{:.2} s", point.ms as f64 / 1e3);
    let Some(Step { from, to }) = step else {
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
        "{claim}. With all faults healed then, {} runs fail; with all faults healed at {}, {} runs \
         fail.",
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
        let fails = |trial: &Trial| trial.branch.is_some_and(|branch| branch.at_ms >= 3_333);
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
        let fails = |trial: &Trial| trial.branch.is_some_and(|branch| branch.seed % 7 < 3);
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
