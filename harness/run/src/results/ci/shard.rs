//! `--shard`: the share of a series' seeds that one job runs.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The maximum parallelism of an indexed Kubernetes job.
const MOST: u64 = 100_000;

/// For each job runner: the variable with the job's index, the first index, and the variable with
/// the job count. CI servers come first, because their jobs may run in Kubernetes pods.
const ENGINES: [(&str, u64, Option<&str>); 6] = [
    ("CI_NODE_INDEX", 1, Some("CI_NODE_TOTAL")),
    ("CIRCLE_NODE_INDEX", 0, Some("CIRCLE_NODE_TOTAL")),
    (
        "BUILDKITE_PARALLEL_JOB",
        0,
        Some("BUILDKITE_PARALLEL_JOB_COUNT"),
    ),
    (
        "SYSTEM_JOBPOSITIONINPHASE",
        1,
        Some("SYSTEM_TOTALJOBSINPHASE"),
    ),
    ("JOB_COMPLETION_INDEX", 0, None),
    ("AWS_BATCH_JOB_ARRAY_INDEX", 0, None),
];

/// One job's share of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "(u64, u64)", into = "(u64, u64)")]
pub struct Shard {
    number: u64,
    of: u64,
}

impl Shard {
    /// A series that is not divided.
    pub const WHOLE: Self = Self { number: 1, of: 1 };

    /// This shard's share of `count` seeds from `first` on. Seeds are assigned round-robin, so that
    /// extending a series moves no seed to another shard.
    pub fn seeds(self, first: u64, count: u64) -> impl Iterator<Item = u64> + Clone {
        let places = (self.number - 1..count).step_by(self.of as usize);
        places.map(move |place| first.wrapping_add(place))
    }

    /// Whether something with this name falls to this shard. It falls to exactly one.
    pub fn owns(self, name: &str) -> bool {
        u64::from(crc32c::crc32c(name.as_bytes())) % self.of == self.number - 1
    }

    pub fn all(self) -> impl Iterator<Item = Self> {
        (1..=self.of).map(move |number| Self { number, ..self })
    }
}

impl TryFrom<(u64, u64)> for Shard {
    type Error = String;

    fn try_from((number, of): (u64, u64)) -> Result<Self, String> {
        if !(1..=MOST).contains(&of) {
            return Err(format!("there can be 1 to {MOST} shards, not {of}"));
        }
        if !(1..=of).contains(&number) {
            return Err(format!(
                "there is no shard {number}: they are numbered from 1 to {of}"
            ));
        }
        Ok(Self { number, of })
    }
}

impl From<Shard> for (u64, u64) {
    fn from(shard: Shard) -> Self {
        (shard.number, shard.of)
    }
}

impl std::fmt::Display for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.number, self.of)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardFlag {
    /// `3/16`
    Given(Shard),
    /// `auto`, or `auto/16`.
    Auto(Option<u64>),
}

impl FromStr for ShardFlag {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || "expected K/N (such as 3/16), auto/N or auto".to_owned();
        let number = |text: &str| text.parse::<u64>().map_err(|_| wrong());
        match text.split_once('/') {
            None if text == "auto" => Ok(Self::Auto(None)),
            None => Err(wrong()),
            Some(("auto", of)) => Ok(Self::Auto(Some(Shard::try_from((1, number(of)?))?.of))),
            Some((which, of)) => Shard::try_from((number(which)?, number(of)?)).map(Self::Given),
        }
    }
}

impl ShardFlag {
    /// Resolves the shard. Fails if the environment does not name one, or contradicts the flag.
    pub fn resolve(self, variable: impl Fn(&str) -> Option<String>) -> Result<Shard, String> {
        let asked = match self {
            Self::Given(shard) => return Ok(shard),
            Self::Auto(asked) => asked,
        };
        let number = |name: &str| {
            let text = variable(name).filter(|text| !text.is_empty());
            let parse = |text: String| {
                text.parse::<u64>()
                    .map_err(|_| format!("{name}={text} is not a number"))
            };
            text.map(parse).transpose()
        };
        for (name, first, total) in ENGINES {
            let Some(index) = number(name)? else {
                continue;
            };
            let of = match (asked, total.map_or(Ok(None), number)?) {
                (Some(asked), Some(said)) if asked != said => {
                    return Err(format!(
                        "the build server has {said} jobs, not {asked}; use auto without a number"
                    ));
                }
                (Some(of), _) | (None, Some(of)) => of,
                (None, None) => {
                    return Err(format!(
                        "{name} does not say how many jobs there are; use auto/N"
                    ));
                }
            };
            let shard = Shard::try_from((index.saturating_add(1 - first), of));
            return shard.map_err(|why| format!("{name}={index}: {why}"));
        }
        let names = ENGINES.map(|(name, ..)| name).join(", ");
        Err(format!("none of {names} says which job this is; use K/N"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shard(flag: &str, variables: &str) -> Result<String, String> {
        let variable = |name: &str| {
            let mut all = variables.split(' ').filter_map(|pair| pair.split_once('='));
            all.find(|(set, _)| *set == name)
                .map(|(_, value)| value.to_owned())
        };
        Ok(flag.parse::<ShardFlag>()?.resolve(variable)?.to_string())
    }

    #[test]
    fn every_seed_is_of_one_shard() {
        for (of, count) in [(1, 5), (3, 10), (16, 1000), (7, 2)] {
            let shards = Shard { number: 1, of }.all();
            let mut seeds: Vec<u64> = shards.flat_map(|one| one.seeds(40, count)).collect();
            seeds.sort_unstable();
            assert_eq!(seeds, Vec::from_iter(40..40 + count));
        }
    }

    #[test]
    fn each_engine_counts_in_its_own_way() {
        for (flag, variables) in [
            ("3/16", "CI_NODE_INDEX=9"),
            ("auto/16", "JOB_COMPLETION_INDEX=2"),
            (
                "auto",
                "CI_NODE_INDEX=3 CI_NODE_TOTAL=16 JOB_COMPLETION_INDEX=0",
            ),
            (
                "auto/16",
                "CI_NODE_INDEX= CIRCLE_NODE_INDEX=2 CIRCLE_NODE_TOTAL=16",
            ),
        ] {
            assert_eq!(shard(flag, variables).as_deref(), Ok("3/16"), "{variables}");
        }
    }

    #[test]
    fn what_would_leave_seeds_out_is_refused() {
        for (flag, variables, why) in [
            ("0/4", "", "numbered from 1 to 4"),
            ("1/0", "", "not 0"),
            ("3", "", "K/N"),
            ("auto", "", "which job this is"),
            ("auto", "JOB_COMPLETION_INDEX=1", "use auto/N"),
            ("auto/4", "JOB_COMPLETION_INDEX=4", "no shard 5"),
            ("auto/4", "JOB_COMPLETION_INDEX=x", "not a number"),
            ("auto/4", "CI_NODE_INDEX=1 CI_NODE_TOTAL=3", "3 jobs, not 4"),
        ] {
            let said = shard(flag, variables).expect_err(flag);
            assert!(said.contains(why), "{said}");
        }
    }
}
