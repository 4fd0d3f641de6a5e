//! The only phase of a conformance run.

use std::rc::Rc;

use async_trait::async_trait;
use checker_history::conformance::{CASE, CaseResult, PHASE, Status};
use checker_history::limits::LIMITS;
use harness_base::history::Proof;
use harness_base::note;
use harness_base::secrets;
use harness_conform::{Creation, Listener, matches};
use serde_json::json;

use super::Run;
use crate::flags;
use crate::shutdown::Shutdown;
use crate::testbed::NotReady;

impl Run<'_> {
    pub(super) async fn conform(&mut self, list: &str) -> anyhow::Result<()> {
        let (session, testbed, topics) = (self.session, self.testbed, Rc::default());
        let mut settings = session.config_event.planned.clone();
        (settings["passes"], settings["brokers"]) = (json!(0), json!(testbed.brokers.ids().len()));
        testbed.limits().allow_for_response_times();
        settings[LIMITS] = testbed.limits().to_json();
        session.config_event.record(settings);
        self.enter(PHASE)?;
        let patterns = Vec::from_iter(list.split(','));
        let ended = tokio::select! {
            ended = testbed.conform(session.config, (&patterns, Rc::clone(&topics)), self) => ended,
            () = session.shutdown.reached(Shutdown::Abort) => Ok(()),
        };
        // Lets `supervise` record an interruption that has only just been requested.
        tokio::task::yield_now().await;
        self.summary.topics = topics.take();
        if ended.is_ok() && !self.session.shutdown.is_requested() {
            self.record_vanished_cases(&patterns);
        }
        ended
    }

    /// A version that the broker no longer advertises has no case, although the baseline has one.
    fn record_vanished_cases(&mut self, patterns: &[&str]) {
        for earlier in &self.config.baseline {
            let is_selected = patterns
                .iter()
                .any(|pattern| matches(pattern, &earlier.name));
            let is_known = harness_conform::check_pattern(&earlier.name).is_ok();
            let has_worked = matches!(earlier.status, Status::Passes | Status::Differs);
            if is_selected && is_known && has_worked && !self.cases.contains(&earlier.name) {
                let mut case = CaseResult::default();
                case.name.clone_from(&earlier.name);
                case.about.clone_from(&earlier.about);
                case.source.clone_from(&earlier.source);
                case.api.clone_from(&earlier.api);
                case.version = earlier.version;
                case.status = Status::Unsupported;
                case.message = "the broker no longer advertises this version".to_owned();
                self.record(case);
            }
        }
    }
}

#[async_trait(?Send)]
impl Listener for Run<'_> {
    fn record(&mut self, mut case: CaseResult) {
        let mut baseline = self.config.baseline.iter();
        let earlier = baseline.find(|earlier| earlier.name == case.name);
        case.baseline = earlier.map(|earlier| earlier.status);
        self.cases.insert(case.name.clone());
        let mut entries = self.config.accepted_cases.iter();
        let entry = entries.find(|entry| entry.has(&case));
        case.accepted = entry.map(|entry| entry.reason.clone());
        if case.status == Status::Fails && case.baseline == Some(Status::Fails) {
            (case.accepted).get_or_insert_with(|| "it fails in the baseline too".to_owned());
        }
        // A broker may repeat its settings in a response, or in an error's message.
        case.message = secrets::hidden(&case.message);
        case.symptom = secrets::hidden(&case.symptom);
        secrets::hide_in_json(&mut case.reproduction);
        for exchange in &mut case.exchanges {
            secrets::hide_in_json(&mut exchange.request);
            secrets::hide_in_json(&mut exchange.response);
        }
        self.session
            .recorder
            .observe_with(CASE, &case.message, json!(case));
    }

    fn note(&mut self, sentence: String) {
        self.record_note(note::Kind::ClusterDiffers, sentence);
    }

    async fn report_outage(&mut self, proof: Proof) {
        self.broker_unavailable(None, proof).await;
    }

    async fn check_rights(&mut self, topic: &str, creation: Creation) -> anyhow::Result<()> {
        if !self.config.is_external() {
            return Ok(());
        }
        let notes = (self.testbed).check_rights_of_cases(self.config, topic, creation);
        for note in notes.await? {
            self.session.recorder.note(note);
        }
        Ok(())
    }

    fn removes_topics(&self) -> bool {
        self.config.is_external() && !self.config.get(&flags::KEEP)
    }

    fn is_interrupted(&self) -> bool {
        self.session.shutdown.is_requested()
    }

    async fn restart_exited(&mut self) -> bool {
        if !Run::restart_exited(self).await {
            return false;
        }
        match self.testbed.ready(self.wait(self.limits().start())).await {
            Ok(()) | Err(NotReady::Interrupted) => {}
            Err(NotReady::Late { silent, proof }) => self.broker_unavailable(silent, proof).await,
            Err(NotReady::Denied(error)) => self.testbed_failed(error.to_string()),
        }
        true
    }
}
