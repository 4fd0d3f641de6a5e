//! Ends a run in which librdkafka has crashed, and looks for the response that made it crash.

use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use checker_history::conformance::{CaseResult, Defect};
use checker_history::observation::MALFORMED_RESPONSE;
use harness_conform::Listener;
use tokio::time::{sleep, timeout};

use crate::outcome::Summary;
use crate::phases::Session;
use crate::shutdown::Shutdown;
use crate::testbed::Testbed;

const AGAIN: Duration = Duration::from_millis(100);
/// The cases get the recovery limit, and at least this time.
const EXAMINED_WITHIN: Duration = Duration::from_secs(20);
/// The cases that exchange what librdkafka sends in every run.
const CASES: [&str; 5] = [
    "metadata/partitions",
    "produce/acknowledges",
    "fetch/returns-records",
    "list-offsets/earliest",
    "idempotence/producer-id",
];

impl Session<'_> {
    /// Awaits `run`, unless librdkafka crashes. Then the error describes that.
    pub(crate) async fn unless_crashed(
        &self,
        testbed: &Testbed,
        run: impl Future<Output = Summary>,
    ) -> Result<Summary, String> {
        let abort_after_crash = async {
            while testbed.limits().crash().is_none() {
                sleep(AGAIN).await;
            }
            self.shutdown.request(Shutdown::Abort);
            std::future::pending().await
        };
        let summary = tokio::select! {
            summary = run => summary,
            never = abort_after_crash => never,
        };
        let Some(what) = testbed.limits().crash() else {
            return Ok(summary);
        };
        notice!("{what}");
        if self.config.workload.existing_topic().is_none() && self.sharing.is_primary() {
            // Whatever it finds by then is recorded.
            let _ = timeout(
                EXAMINED_WITHIN.max(testbed.limits().recovery().time()),
                testbed.conform(self.config, (&CASES, Rc::default()), &mut Examiner(self)),
            )
            .await;
        }
        Err(format!(
            "{what}; `harness conform` looks for the cause, and --max-versions can avoid it"
        ))
    }
}

struct Examiner<'a>(&'a Session<'a>);

#[async_trait(?Send)]
impl Listener for Examiner<'_> {
    /// Its time is limited, so it must get each result at once.
    fn needs_results_of_full_run(&self) -> bool {
        false
    }

    /// A fault may still explain any other failure.
    fn record(&mut self, case: CaseResult) {
        if case.defect == Some(Defect::MalformedResponse) {
            self.0.recorder.observe(MALFORMED_RESPONSE, &case.message);
        }
    }

    async fn restart_exited(&mut self) -> bool {
        false
    }
}
