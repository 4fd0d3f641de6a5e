//! Records the error codes that would end a standard client. Our own clients retry or outlive
//! them, so no operation may show them. The checker decides whether they had a reason.

use checker_history::fatal_errors::{Api, ERROR_RESPONSE, Judgement};
use checker_history::observation::PRODUCER_ID;
use serde_json::{Value as Json, json};

use crate::clients::{ClientSettings, ProtocolViolations};

/// Where one client records such errors, with the fields that identify its requests.
#[derive(Clone)]
pub(crate) struct ErrorLog {
    violations: ProtocolViolations,
    fields: Json,
}

impl ErrorLog {
    pub fn of(settings: &ClientSettings) -> Self {
        let log = Self {
            violations: settings.options.breaches.clone(),
            fields: json!({}),
        };
        let client = settings.identity.client.map(|client| client.to_string());
        log.with("client", json!(client))
    }

    /// Adds a field to the observations, unless its value is null.
    pub fn with(mut self, field: &str, value: Json) -> Self {
        if !value.is_null() {
            self.fields[field] = value;
        }
        self
    }

    /// Records an error if it needs a cause. Both names are Kafka's.
    pub fn note(&self, api: &str, code: &str) {
        let judgement = Api::named(api).map(|api| api.judgement(code));
        if matches!(judgement, Some(Judgement::Needs(_))) {
            let mut fields = self.fields.clone();
            fields["api"] = json!(api);
            fields["code"] = json!(code);
            let message = format!("a response to {api} had the error {code}");
            self.violations.observe(ERROR_RESPONSE, &message, fields);
        }
    }

    /// The same for a response of a known broker.
    pub fn note_from(&self, broker: i32, api: Api, code: &str) {
        let log = self.clone().with("broker", json!(broker));
        log.note(api.name(), code);
    }

    /// Records the id that a producer without a transactional id has got.
    pub fn note_producer(&self, id: i64, epoch: i16) {
        let mut fields = self.fields.clone();
        fields["producer"] = json!([id, epoch]);
        let message = format!("a new producer got the id {id}");
        self.violations.observe(PRODUCER_ID, &message, fields);
    }

    /// A listener for the errors of a coordinator.
    pub fn into_listener(self) -> impl Fn(&str, &str, Option<i32>) + Send + Sync + 'static {
        move |api: &str, code: &str, broker: Option<i32>| {
            self.clone().with("broker", json!(broker)).note(api, code);
        }
    }
}
