//! The only phase of a conformance run.

use std::rc::Rc;

use async_trait::async_trait;
use checker_history::conformance::{CASE, CaseResult, PHASE};
use harness_conform::{Listener, matches};
use harness_security::secrets;
use serde_json::json;

use super::Run;
use crate::shutdown::Shutdown;

impl Run<'_> {
    pub(super) async fn conform(&mut self, list: &str) -> anyhow::Result<()> {
        let (session, testbed, topics) = (self.session, self.testbed, Rc::default());
        let mut settings = session.config_event.planned.clone();
        (settings["passes"], settings["brokers"]) = (json!(0), json!(testbed.brokers.ids().len()));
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
        ended
    }
}

#[async_trait(?Send)]
impl Listener for Run<'_> {
    fn record(&mut self, mut case: CaseResult) {
        let text = format!("{} {}", case.name, case.explanation());
        let mut accepted = self
            .config
            .accepted_cases
            .iter()
            .filter(|it| case.is_failure() && text.contains(&it.signature));
        case.accepted = accepted
            .find(|it| it.patterns.iter().any(|it| matches(it, &case.name)))
            .map(|it| it.reason.clone());
        // A broker may repeat its settings in a response, or in an error's message.
        case.message = secrets::hidden(&case.message);
        for exchange in &mut case.exchanges {
            secrets::hide_in_json(&mut exchange.response);
        }
        self.session
            .recorder
            .observe_with(CASE, &case.message, json!(case));
    }

    fn is_interrupted(&self) -> bool {
        self.session.shutdown.is_requested()
    }

    async fn restart_exited(&mut self) -> bool {
        let any = Run::restart_exited(self).await;
        if any
            && let Err(error) = self
                .testbed
                .ready(self.config.workload.recovery_limit)
                .await
        {
            self.broker_unavailable(None, error.to_string()).await;
        }
        any
    }
}
