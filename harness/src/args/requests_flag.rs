//! The declaration of `--requests`.

use checker::suggest::nearest;
use harness_base::flag::Flag;
use nemesis::wire::Request;

pub(super) const REQUESTS: Flag = Flag::text(
    "requests",
    "LIST",
    check,
    "The Kafka requests that drop-response, delay-response, delay-request, duplicate-request and \
     error-code affect, such as end-txn,offset-commit; `all` is what this run's clients send, and \
     `brokers` what brokers send each other [default: produce and fetch]",
);

pub(super) const ALL: &str = "all";
pub(super) const BROKERS: &str = "brokers";

fn check(list: &str) -> Result<(), String> {
    for name in list.split(',').map(str::trim) {
        if let (Err(error), false) = (name.parse::<Request>(), [ALL, BROKERS].contains(&name)) {
            let names = Request::ALL.iter().map(|request| request.name());
            return Err(match nearest(name, names.chain([ALL, BROKERS])) {
                Some(near) => format!("{error}; did you mean `{near}`?"),
                None => format!("{error}; use all, brokers, or names of APIs such as end-txn"),
            });
        }
    }
    Ok(())
}
