//! The result of one run of an experiment, and the totals over all its runs.

use std::collections::BTreeMap;

use checker_verdict::Conclusion;

use harness_hunt::runner::Finished;

/// The result of one run.
#[derive(Clone, Debug)]
pub struct Trial {
    /// Whether the run raised an alarm: an invalid or stalled verdict that oddities do not explain.
    pub alarm: bool,
    /// The alarms raised: anomalies, `stalled`, `assertion`.
    pub by: Vec<String>,
    /// Findings that are true of the broker's oddities.
    pub rightly: Vec<String>,
    /// The test bed failure, if any, that makes the run inconclusive.
    pub broken: Option<String>,
    pub acknowledged: u64,
    /// Duration on the run's own clock, simulated or real.
    pub seconds: f64,
}

impl Trial {
    pub fn of(Finished { outcome, start, .. }: &Finished) -> Self {
        let verdict = &outcome.verdict;
        let elapsed = match outcome.history {
            Some(_) => outcome.summary.elapsed,
            None => start.clock.elapsed(),
        };
        let alarm = matches!(verdict.verdict, Conclusion::Invalid | Conclusion::Stalled);
        let mut by: Vec<String> = verdict.anomalies.keys().cloned().collect();
        if verdict.verdict == Conclusion::Stalled {
            by.push("stalled".to_owned());
        }
        if !outcome.summary.panics.is_empty() {
            by.push("assertion".to_owned());
        }
        let broken = verdict.verdict == Conclusion::Infrastructure;
        Self {
            alarm,
            by,
            rightly: Vec::new(),
            broken: broken.then(|| verdict.sentence.clone()),
            acknowledged: verdict.counts.acknowledged,
            seconds: elapsed.as_secs_f64(),
        }
    }

    /// Moves `truths` to `rightly`. Only the remaining findings count as an alarm.
    pub fn without(mut self, truths: &[&str]) -> Self {
        let by = std::mem::take(&mut self.by).into_iter();
        (self.rightly, self.by) = by.partition(|name| truths.contains(&name.as_str()));
        self.alarm &= self.rightly.is_empty() || !self.by.is_empty();
        self
    }
}

/// Totals over the runs of one experiment.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Tally {
    pub runs: u64,
    /// Number of runs that raised an alarm.
    pub alarms: u64,
    /// Number of runs with each anomaly (or `stalled`, `assertion`).
    pub by: BTreeMap<String, u64>,
    /// Number of runs with each finding that is true of the broker's oddities.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub rightly: BTreeMap<String, u64>,
    /// Inconclusive seeds, whose test bed failed, with the reason.
    pub broken: BTreeMap<u64, String>,
    /// Seeds that raised an alarm.
    pub seeds: Vec<u64>,
    pub acknowledged: u64,
    /// Total duration on the runs' own clocks.
    pub seconds: f64,
    /// Number of runs up to and including the first alarm, in seed order.
    pub runs_to_first: Option<u64>,
    /// Total duration of those runs.
    pub seconds_to_first: Option<f64>,
}

impl Tally {
    /// Adds a run. Seeds must be added in ascending order.
    pub fn add(&mut self, seed: u64, trial: &Trial) {
        self.runs += 1;
        self.acknowledged += trial.acknowledged;
        self.seconds += trial.seconds;
        if let Some(why) = &trial.broken {
            self.broken.insert(seed, why.clone());
        }
        for name in &trial.rightly {
            *self.rightly.entry(name.clone()).or_default() += 1;
        }
        if !trial.alarm {
            return;
        }
        self.alarms += 1;
        self.seeds.push(seed);
        for name in &trial.by {
            *self.by.entry(name.clone()).or_default() += 1;
        }
        if self.runs_to_first.is_none() {
            self.runs_to_first = Some(self.runs);
            self.seconds_to_first = Some(self.seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn trial(by: &[&str]) -> Trial {
        Trial {
            alarm: !by.is_empty(),
            by: by.iter().map(|&name| name.to_owned()).collect(),
            rightly: Vec::new(),
            broken: None,
            acknowledged: 1000,
            seconds: 30.0,
        }
    }

    #[test]
    fn what_is_true_of_an_odd_broker_is_no_alarm() {
        let truths = ["stale-watermark"];
        let said = trial(&["stale-watermark"]).without(&truths);
        assert!(!said.alarm && said.rightly == truths);
        let said = trial(&["lost-write", "stale-watermark"]).without(&truths);
        assert!(said.alarm && said.by == ["lost-write"]);
        assert!(trial(&["lost-write"]).without(&[]).alarm);
    }

    #[test]
    fn a_tally_says_when_the_first_alarm_rang_and_by_what() {
        let mut tally = Tally::default();
        for (seed, by) in [&[][..], &["lost-write", "unseen"], &["lost-write"]]
            .iter()
            .enumerate()
        {
            tally.add(seed as u64 + 7, &trial(by));
        }
        assert_eq!((tally.runs, tally.alarms), (3, 2));
        assert_eq!(tally.seeds, [8, 9]);
        assert_eq!(tally.by["lost-write"], 2);
        assert_eq!(tally.by["unseen"], 1);
        assert_eq!(tally.runs_to_first, Some(2));
        assert_eq!(tally.seconds_to_first, Some(60.0));
        assert_eq!(tally.acknowledged, 3000);
    }
}
