//! Notices pods that do not start. At the beginning that ends the Job. Later it draws a warning,
//! because the other pods have results by then.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use harness_cluster::artifacts::image::architecture;
use harness_cluster::kubernetes::DEFAULT_IMAGE;

use super::Job;
use super::status::{Obstacle, Phase, Pod};

/// A pull or a creation that has failed once may work at the next attempt.
const SECOND_ATTEMPT: Duration = Duration::from_secs(8);
/// After this time, the pods that do run have done too much to be thrown away.
const BEGINNING: Duration = Duration::from_secs(90);

pub struct Startup {
    /// The indexes that have had a running pod.
    started: BTreeSet<u64>,
    /// Since when each pod has had an obstacle.
    blocked_since: BTreeMap<String, Instant>,
    warned_of: BTreeSet<String>,
    has_results: bool,
    /// Why the first pod that runs cannot be read.
    unreadable: Option<String>,
    most_pods: usize,
    last_created: Instant,
}

impl Startup {
    pub fn new() -> Self {
        Self {
            started: BTreeSet::new(),
            blocked_since: BTreeMap::new(),
            warned_of: BTreeSet::new(),
            has_results: false,
            unreadable: None,
            most_pods: 0,
            last_created: Instant::now(),
        }
    }

    pub fn note_start(&mut self, index: u64) {
        self.started.insert(index);
    }

    pub fn note_results(&mut self) {
        self.has_results = true;
    }

    pub fn note_unreadable(&mut self, job: &Job, pod: &Pod, why: String) {
        match job.is_new && pod.phase == Phase::Running && !self.has_any_started() {
            true => self.unreadable = Some(why),
            false => warning!(PodTrouble, "{why}"),
        }
    }

    fn has_nothing_to_lose(&self, job: &Job) -> bool {
        let has_hardly_begun = !self.has_any_started() || job.assignment.elapsed() < BEGINNING;
        job.is_new && has_hardly_begun && !self.has_results
    }

    fn has_any_started(&self) -> bool {
        !self.started.is_empty()
    }

    /// Fails with a sentence if the Job should be given up.
    pub fn check(&mut self, job: &Job, pods: &[Pod]) -> Result<(), String> {
        self.unreadable.take().map_or(Ok(()), Err)?;
        for pod in pods.iter().filter(|pod| !pod.is_terminating) {
            self.check_pod(job, pod)?;
        }
        if pods.len() > self.most_pods {
            self.most_pods = pods.len();
            self.last_created = Instant::now();
        }
        let is_stuck = (self.most_pods as u64) < job.assignment.pods()
            && self.last_created.elapsed() > SECOND_ATTEMPT;
        if job.is_new
            && is_stuck
            && !self.warned_of.contains(&job.name)
            && let Ok(Some(why)) = job.refusal_of_pods()
        {
            let fix = match why.contains("PodSecurity") {
                true => {
                    "use a namespace with the label pod-security.kubernetes.io/enforce=privileged"
                }
                false => fix_for_lack_of_room(job),
            };
            let sentence = format!("{} refuses a pod ({why}); {fix}", job.kubectl.namespace());
            if self.has_nothing_to_lose(job) {
                return Err(sentence);
            }
            self.warned_of.insert(job.name.clone());
            warning!(PodTrouble, "{sentence}");
        }
        Ok(())
    }

    fn check_pod(&mut self, job: &Job, pod: &Pod) -> Result<(), String> {
        let Some(obstacle) = &pod.obstacle else {
            self.blocked_since.remove(&pod.name);
            return Ok(());
        };
        let since = self.blocked_since.entry(pod.name.clone());
        let waited = since.or_insert_with(Instant::now).elapsed();
        let (patience, is_fatal) = match obstacle {
            Obstacle::Unschedulable(_) => (
                job.assignment.scheduling_timeout,
                !self.started.contains(&pod.index),
            ),
            _ if pod.phase == Phase::Failed => (Duration::ZERO, !self.has_any_started()),
            _ => (SECOND_ATTEMPT, !self.has_any_started()),
        };
        if waited < patience {
            return Ok(());
        }
        let sentence = self.sentence(job, pod, obstacle);
        if is_fatal && self.has_nothing_to_lose(job) {
            return Err(sentence);
        }
        if self.warned_of.insert(pod.name.clone()) {
            warning!(PodTrouble, "{sentence}");
        }
        Ok(())
    }

    fn sentence(&self, job: &Job, pod: &Pod, obstacle: &Obstacle) -> String {
        const OWN_IMAGE: &str = "build the harness's image with `harness image NAME`, push it, and \
                                 give --harness-image NAME";
        let name = &pod.name;
        match obstacle {
            Obstacle::Unschedulable(why) if why.contains("affinity/selector") => format!(
                "the pod {name} cannot be scheduled ({why}); by default it needs a node of this \
                 machine's architecture, {}; for other nodes, use an image for them \
                 (docs/container-image.md), and set the nodeSelector kubernetes.io/arch in \
                 --pod-patch; or else {}",
                architecture(),
                fix_for_lack_of_room(job)
            ),
            Obstacle::Unschedulable(why) => format!(
                "the pod {name} cannot be scheduled ({why}); {}",
                fix_for_lack_of_room(job)
            ),
            Obstacle::NotPulled { image, why } if image == DEFAULT_IMAGE => {
                format!("the default image {image} cannot be pulled ({why}); {OWN_IMAGE}")
            }
            Obstacle::NotPulled { image, why } => format!(
                "the image {image} cannot be pulled ({why}); check its name, and push it to a \
                 registry that the nodes can read"
            ),
            Obstacle::WrongArchitecture(sentence) => sentence.clone(),
            Obstacle::Failed(why) if self.has_any_started() => {
                format!("the pod {name} has failed: {why}")
            }
            Obstacle::Failed(why) => {
                format!("the pod {name} does not start ({why}); {OWN_IMAGE}")
            }
        }
    }
}

fn fix_for_lack_of_room(job: &Job) -> &'static str {
    match job.assignment.hunt {
        Some(_) => {
            "change --pods, --pod-cpu, --pod-memory or --pod-patch, or wait for \
             new nodes with --scheduling-timeout"
        }
        None => {
            "give it the limits, labels or tolerations that it needs with --pod-patch, or wait for \
             new nodes with --scheduling-timeout"
        }
    }
}
