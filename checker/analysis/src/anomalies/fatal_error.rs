//! `fatal-error`: a broker returned an error that ends a standard client, without a reason.
//!
//! [`checker_history::fatal_errors`] says which codes of which APIs are fatal, and which causes
//! justify each of them. A correct broker returns such a code only after one of those causes.
//!
//! Where the history does not name the API, the error must be unjustified for every API that its
//! operation may have used. The errors of a client library under test are left out, because it may
//! report Kafka's codes for failures of its own.

use checker_history::fatal_errors::{Cause, ERROR_RESPONSE, Judgement, kafka_name};
use checker_history::{History, conformance};
use rustc_hash::FxHashMap;
use serde_json::Value as Json;

use crate::definition::{Anomaly, Context, Counted, Describe, InLogs, Picture, Search, Tag};
use crate::evidence::received_errors::{self, ReceivedError};
use crate::excuses::Ruling;
use crate::excuses::errors::Causes;
use crate::findings::{Details, ExcusedError, Findings};
use crate::kind::Kind;
use crate::lookup::{Confirmed, Listed, Lookup, require, text};
use crate::promise::{Allowed, ProfileId, rule, source};
use crate::wording::{field, has};

pub(super) const ANOMALY: Anomaly = Anomaly {
    name: "fatal-error",
    title: "Fatal errors without a reason",
    meaning: "A broker returned an error code that the Java client or librdkafka treats as fatal, \
              and nothing in the history justifies that code.",
    cause: "A coordinator lost state in a failover, or the broker passes on an internal error \
            instead of a retriable one.",
    sketch: "records stored  ·  commit: INVALID_TXN_STATE",
    rank: 560,
    describe: Describe::By(describe),
    ..Anomaly::in_logs(IN_LOGS)
};

const IN_LOGS: InLogs = InLogs {
    promise: rule(
        Allowed::Never,
        "a broker returns an error that ends a client only for a reason",
        "Kafka protocol guide, error codes; the handlers of the Java client and librdkafka",
    ),
    exceptions: &[rule(
        Allowed::ONLY_COPY,
        "the coordinator's state may have been on the lost disk",
        source::KIP_966,
    )
    .under(ProfileId::OneCopy)],
    tags: &[Tag::Keyless],
    counted: Counted::Each(
        "fatal error was returned without a reason",
        "fatal errors were returned without a reason",
    ),
    picture: Picture::Recovery,
    ..InLogs::found_by(Search::Alone(find), recheck)
};

/// The causes of which one must justify the error; `None` if it needs none.
fn needed_causes(error: &ReceivedError) -> Option<Vec<Cause>> {
    let mut needed = Vec::new();
    for api in &error.apis {
        let Judgement::Needs(causes) = api.judgement(error.code) else {
            return None;
        };
        for cause in causes {
            if !needed.contains(cause) {
                needed.push(*cause);
            }
        }
    }
    Some(needed)
}

fn find(context: &Context, findings: &mut Findings) {
    let history = context.facts.history;
    // The conformance cases send wrong requests on purpose.
    if history.config.contains_key(conformance::SETTING) {
        return;
    }
    let causes = Causes::new(context.excuses);
    // A response that was observed may also be the error of its operation.
    let mut last_observed: FxHashMap<&str, u32> = FxHashMap::default();
    for error in received_errors::errors(history) {
        let Some(needed) = needed_causes(&error) else {
            continue;
        };
        let op = history.op(error.op);
        let observed = last_observed.get(error.code);
        let is_reported = !error.is_observation && observed.is_some_and(|at| *at > op.invoked.seq);
        if is_reported {
            continue;
        }
        let ruling = findings.add(Kind::FatalError, causes.claim(&error, &needed), || {
            let operation = causes.transaction(&error);
            let process = operation.or((!error.is_observation).then_some(error.op));
            let process = process.map(|id| history.client_name(history.op(id)));
            details(history, &error, &needed)
                .json("client", process.as_deref().or(error.client))
                .ops(operation.filter(|id| *id != error.op).as_slice())
        });
        if let Ruling::Excused(reason) = ruling {
            findings.excused_errors.push(ExcusedError {
                op: error.op,
                code: error.code.to_owned(),
                apis: error.apis,
                broker: error.broker,
                reason,
            });
        } else if error.is_observation {
            last_observed.insert(error.code, op.completed.seq);
        }
    }
}

fn details<'h>(history: &'h History, error: &ReceivedError, needed: &[Cause]) -> Details<'h> {
    let apis = Vec::from_iter(error.apis.iter().map(|api| api.name()));
    let phrases = Vec::from_iter(needed.iter().map(|cause| cause.phrase()));
    Details::new(history)
        .error(error.code.to_owned())
        .apis(apis.into_iter().map(str::to_owned).collect::<Vec<_>>())
        .json("lacks", phrases)
        .broker(error.broker)
        .group(error.group.map(str::to_owned))
        .transactional_id(error.transactional_id.map(str::to_owned))
        .op(Some(error.op))
}

fn recheck(raw: &Lookup, finding: &Listed) -> Confirmed {
    let op = raw.op(finding, "op").ok_or("it names an operation")?;
    let detail = raw.history.detail(op).ok_or("it has an error")?;
    let value = detail.other.get("value");
    let observed = value.filter(|value| value["kind"] == ERROR_RESPONSE);
    let error = observed.or(detail.error.as_ref());
    let error = error.ok_or("it has an error")?;
    let code = text(finding, "error");
    let is_code = |name: &str| name == code || kafka_name(name) == Some(code);
    let has_code = |error: &Json| {
        let mut counted = error["messages"].as_object().into_iter().flatten();
        error["code"].as_str().is_some_and(is_code) || counted.any(|(name, _)| is_code(name))
    };
    require(
        has_code(error) || has_code(&error["cause"]),
        "it got that error",
    )
}

fn describe(witness: &Json) -> String {
    let client = if has(witness, "client") {
        field(witness, "client")
    } else {
        "a client".to_owned()
    };
    let api = match witness["apis"].as_array().map(Vec::as_slice) {
        Some([Json::String(api)]) => format!(" from {api}"),
        _ => String::new(),
    };
    let broker = match witness["broker"].as_i64() {
        Some(broker) => format!("broker {broker}, "),
        None => String::new(),
    };
    let causes = witness["lacks"].as_array().into_iter().flatten();
    let causes = Vec::from_iter(causes.filter_map(Json::as_str));
    let reason = match causes.as_slice() {
        [] => "Kafka never returns it to a correct client".to_owned(),
        [cause] => format!("Only {cause} would justify it, and none fits its place and time"),
        causes => format!("It needs one of these: {}", causes.join("; ")),
    };
    format!(
        "{client} got the fatal error {}{api} ({broker}operation {}). {reason}.",
        field(witness, "error"),
        field(witness, "op"),
    )
}
