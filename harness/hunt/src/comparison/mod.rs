//! `harness hunt --baseline`: decides by experiment whether the tested build is worse than another.
//!
//! Each failing plan becomes a `question`, with a suspect for each `symptom`. A *trial* runs that
//! plan once on each build, with a fresh seed. `evidence` says when the trials prove a regression,
//! and `plans` when the drawn plans do.
//!
//! * `terms`, [`baseline`]: the user's flags, and the other build
//! * `agenda`: which trials come next; `trials` runs them
//! * `follow_up`: shrinks a plan, and writes a regression's test; `result`: sums the questions up
//! * `state`, `last_green`: carry the questions and the builds to the next night

mod agenda;
pub mod baseline;
mod evidence;
mod follow_up;
mod last_green;
mod plans;
mod question;
mod result;
mod state;
mod symptom;
mod terms;
mod trials;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::Instant;

use anyhow::Context as _;
use checker_verdict::Conclusion;
use harness_base::flag::Settings;
use harness_run::results::ci::Shard;

use crate::executor::Executor;
use crate::testbed::Testbed;
use crate::{Acceptance, Observer, Ran, Subject};
use agenda::Agenda;
use baseline::{Baseline, Started};
use evidence::Budget;
pub use evidence::Trials;
use last_green::Builds;
use plans::{Draws, Frequencies};
use question::{Knowledge, Question, Suspect};
pub use result::Compared;
use state::State;
use symptom::Symptom;
pub use terms::Terms;
pub(crate) use trials::Ticket;

/// While the questions need so many baselines, the last green build does not advance.
const MOST_BASELINES: usize = 4;

/// The positions of a question, and of one of its suspects.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    question: usize,
    suspect: usize,
}

pub(crate) struct Comparison {
    /// As the user has given it, without what the hunt imposes later.
    tested: Subject,
    /// The tested build, as it would be a baseline.
    own: Baseline,
    baseline: Baseline,
    /// By their identities, the baselines that have started tonight.
    started: BTreeMap<String, Started>,
    state: State,
    file: Option<PathBuf>,
    /// Set if the baseline is the last green build.
    builds: Option<Builds>,
    known: Knowledge,
    agenda: Agenda,
    budget: Budget,
    /// Whether a plan may be shrunk before it is decided. A simulation is quick enough as it is.
    shrinks: bool,
    observer: Observer,
    first_seed: u64,
    questions_tried: u64,
    draws: Draws,
    /// The regressions that those prove.
    excess: BTreeMap<String, Frequencies>,
    /// The regressions that have been reported, with the paths of their tests.
    tests: BTreeMap<String, Option<String>>,
    /// The suspects whose stored runs are yet to be shrunk.
    follow_ups: Vec<Place>,
    /// Those of the tested build, and of the baselines.
    testbeds: [Testbed; 2],
}

impl Comparison {
    /// Fails if one of the two builds does not start.
    pub fn begin(
        terms: &Terms,
        tested: Subject,
        (shard, first_seed): (Shard, u64),
        shrinks: bool,
        executor: &Executor,
        observer: &Observer,
    ) -> anyhow::Result<Self> {
        let (number, shards) = shard.into();
        let file = (terms.state.as_ref()).map(|dir| dir.join(format!("comparison-{number}.json")));
        let state = file.as_deref().map_or(Ok(State::default()), State::read)?;
        let of_builds = terms.state.as_ref().filter(|_| terms.differences.is_none());
        let builds = of_builds.map(|dir| Builds(dir.join(format!("builds-{number}"))));

        let (own, of_own) = baseline::start(&[], &tested, executor)?;
        let (baseline, started) = match &builds {
            Some(builds) => builds
                .start_last_green(&own, of_own, &tested, executor)
                .context("to begin again with tonight's build, remove the folder of --state")?,
            None => baseline::start(
                terms.differences.as_deref().unwrap_or_default(),
                &tested,
                executor,
            )?,
        };
        let mut comparison = Self {
            started: BTreeMap::from([(baseline.identity.clone(), started)]),
            known: state.knowledge(),
            agenda: Agenda::until(Instant::now()),
            budget: Budget { shards },
            shrinks: shrinks && !tested.is_simulated(),
            observer: observer.clone(),
            first_seed: first_seed.wrapping_add(number),
            questions_tried: 0,
            draws: Draws::default(),
            excess: BTreeMap::new(),
            tests: BTreeMap::new(),
            follow_ups: Vec::new(),
            testbeds: Default::default(),
            tested,
            own,
            baseline,
            state,
            file,
            builds,
        };
        // A folder that cannot be written must not cost a whole night.
        comparison.save()?;
        comparison.take_over_questions(executor);
        Ok(comparison)
    }

    /// Starts the earlier baselines. The questions of one that is gone get no trials.
    fn take_over_questions(&mut self, executor: &Executor) {
        let mut tried = BTreeSet::from([self.baseline.identity.clone()]);
        for question in &mut self.state.questions {
            let earlier = &question.baseline;
            if tried.insert(earlier.identity.clone()) {
                let restored = self
                    .builds
                    .iter()
                    .try_for_each(|builds| builds.restore(earlier));
                match restored.and_then(|()| earlier.start_again(&self.tested, executor)) {
                    Ok((_, started)) => _ = self.started.insert(earlier.identity.clone(), started),
                    Err(error) => warning!(
                        MeasuredAgain,
                        "{error:#}, so the findings that were first seen against it get no trials; \
                         give each baseline a name of its own, and keep it while the state names it"
                    ),
                }
            }
            question.is_suspended = !self.started.contains_key(&earlier.identity);
            question.inherit(&self.own.identity, &self.known);
        }
    }

    /// Divides the time that is left. The hunt is ready to draw plans.
    pub fn set_deadline(&mut self, deadline: Instant) {
        self.agenda = Agenda::until(deadline);
    }

    /// Counts a run and its secondaries towards the independent draw with this number.
    pub fn count_draw(&mut self, number: u64, primary: &Ran) {
        let outcome = &primary.outcome;
        if outcome.summary.interrupted || outcome.verdict.verdict == Conclusion::Infrastructure {
            return;
        }
        for ran in std::iter::once(primary).chain(&primary.secondaries) {
            let symptoms = Symptom::all_of(&ran.outcome.verdict);
            self.draws
                .add(number, symptoms.iter().map(Symptom::to_string));
        }
    }

    /// Opens the question of a run that has failed. `given` are the flags that it had besides its
    /// plan, and `folder` is where it is stored.
    pub fn ask(
        &mut self,
        ran: &Ran,
        given: &Settings,
        known: &Acceptance,
        folder: Option<PathBuf>,
    ) {
        let verdict = &ran.outcome.verdict;
        let mut symptoms = Symptom::all_of(verdict);
        symptoms.retain(|symptom| {
            let is_known = known.anomalies.iter().any(|name| name == symptom.anomaly());
            !is_known && !symptom.is_accepted_in(verdict)
        });
        if symptoms.is_empty() {
            return;
        }
        let mut plan = ran.trial.plan.clone();
        let executed = ran.outcome.summary.executed.as_deref();
        crate::ledger::narrow_points(&mut plan, executed.unwrap_or_default());
        for setting in given.iter() {
            if !self.tested.given.is_given(setting.flag) {
                plan.settings.insert(setting.clone());
            }
        }
        let seconds = ran.outcome.summary.elapsed.as_secs_f64();
        let question = self
            .state
            .add(Question::new(plan, self.baseline.clone(), seconds));
        for symptom in symptoms {
            let sentence = symptom.sentence_in(verdict);
            let suspect = question.add(Suspect::new(symptom, verdict.verdict, sentence));
            suspect.folder.clone_from(&folder);
        }
    }

    pub fn has_regression(&self) -> bool {
        !self.known.regressions.is_empty()
    }

    /// Whether the first look at the drawn plans is due. It is so only once.
    pub fn takes_look(&mut self, is_last: bool) -> bool {
        self.agenda.takes_look(is_last)
    }

    /// Takes for a regression what tonight's plans have more often than the baseline's.
    pub fn judge_draws(&mut self, conditions: String) {
        self.draws.conditions = conditions;
        let Some(of_baseline) = self.state.draws.get(&self.baseline.identity) else {
            return;
        };
        for (symptom, frequencies) in self.draws.excess_over(of_baseline, self.budget) {
            let mut candidates = Vec::new();
            for (position, question) in self.state.questions.iter().enumerate() {
                for (index, suspect) in question.suspects.iter().enumerate() {
                    let is_it = suspect.is_seen_tonight && suspect.symptom.to_string() == symptom;
                    if is_it && !suspect.is_old() {
                        let rank = (suspect.folder.is_some(), suspect.trials.failures);
                        candidates.push((rank, position, index));
                    }
                }
            }
            let best = candidates.into_iter().max();
            if let Some((_, position, index)) = best.filter(|_| !self.tests.contains_key(&symptom))
            {
                let suspect = &mut self.state.questions[position].suspects[index];
                suspect.proven_on = Some(self.own.identity.clone());
                self.excess.insert(symptom, frequencies);
                self.report_regression(Place {
                    question: position,
                    suspect: index,
                });
            }
        }
    }

    fn save(&self) -> anyhow::Result<()> {
        self.file
            .iter()
            .try_for_each(|file| state::write(file, &self.state))
    }

    /// Leaves what the next night needs. `has_passed` says that nothing else has failed the hunt.
    pub fn hand_over(mut self, has_passed: bool) -> anyhow::Result<()> {
        self.known.regressions.clear();
        self.state.keep_questions(&self.baseline, &self.known);
        let questions = &self.state.questions;
        let mut suspects = questions.iter().flat_map(|question| &question.suspects);
        let is_green = has_passed && suspects.all(|suspect| suspect.proven_on.is_none());
        let in_use = Vec::from_iter(questions.iter().map(|question| question.baseline.clone()));
        let identities = BTreeSet::from_iter(in_use.iter().map(|baseline| &baseline.identity));

        let of_tonight = [&self.own.identity, &self.baseline.identity];
        let draws = &mut self.state.draws;
        draws.retain(|build, _| of_tonight.contains(&build) || identities.contains(build));
        let of_own = draws.entry(self.own.identity.clone()).or_default();
        of_own.extend(std::mem::take(&mut self.draws));
        // The measurements must survive a disk that has no room for the build.
        self.save()?;

        let Some(builds) = &self.builds else {
            return Ok(());
        };
        let mut last_green = self.baseline.clone();
        if is_green && identities.len() < MOST_BASELINES {
            last_green = builds.keep_as_last_green(&self.own, &self.tested)?;
        } else if is_green {
            let name = &last_green.name;
            notice!("the baseline stays {name}, because undecided findings need many builds");
        }
        builds.remove_all_but(in_use.iter().chain([&last_green]));
        Ok(())
    }
}
