//! Says what a fault did that was aimed at a point of a disk or an object store, or at one request.

use checker_base::text::{capitalised, clip, in_words};
use serde_json::Value as Json;

/// The most characters of a path or a name.
const LENGTH: usize = 120;

/// `None` for any other fault. `step` is the value of the step at which it took effect.
pub(super) fn action(kind: &str, step: &Json, whom: &str) -> Option<String> {
    let point = || step["point"].as_str();
    Some(match kind {
        "kill-at-point" => format!("killed {whom} before it {}", operation(point()?)?),
        "power-loss-at-point" => {
            format!("cut the power of {whom} before it {}", operation(point()?)?)
        }
        "io-error-at-point" => format!("gave {whom} an I/O error as it {}", operation(point()?)?),
        "park-at-point" => match point().and_then(operation) {
            Some(operation) => format!("parked a thread of {whom} before it {operation}"),
            None => format!("parked threads of {whom} before they used its storage"),
        },
        "hold-request" => format!("held {} to {whom}", request(step)?),
        "hold-response" => format!("held the response of {whom} to {}", request(step)?),
        "elect-leaders" if step["coordinators"] == true => {
            "kept electing other leaders and coordinators".to_owned()
        }
        "elect-leaders" => "kept electing other leaders".to_owned(),
        _ => return None,
    })
}

/// A point as a clause: ``renamed `/t-N/N.log.cleaned` to `N.log.swap` (thread cleaner)``.
fn operation(point: &str) -> Option<String> {
    let (operation, rest) = point.split_once(' ')?;
    let verb = match operation {
        "create" | "mkdir" => "created",
        "rename" => "renamed",
        "unlink" | "rmdir" => "deleted",
        "write" => "wrote to",
        "truncate" => "truncated",
        "fsync" => "synced",
        "open" => "opened",
        "read" => "read",
        method if is_http_method(method) => &format!("sent {method} for"),
        _ => return None,
    };
    let with_thread = rest
        .strip_suffix(']')
        .and_then(|rest| rest.rsplit_once(" ["));
    let paths = with_thread.map_or(rest, |(paths, _)| paths).split(" > ");
    let paths = Vec::from_iter(
        paths
            .take(2)
            .map(|path| format!("`{}`", clip(path, LENGTH))),
    );
    let thread = with_thread.map(|(_, thread)| format!(" (thread {})", clip(thread, LENGTH)));
    Some(format!(
        "{verb} {}{}",
        paths.join(" to "),
        thread.unwrap_or_default()
    ))
}

/// Whether the fault of that step hit a request to an object store.
pub(super) fn is_at_http_point(step: &Json) -> bool {
    let point = step["point"].as_str().unwrap_or_default();
    point.split(' ').next().is_some_and(is_http_method)
}

fn is_http_method(word: &str) -> bool {
    ["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&word)
}

/// `one ReplicaFetch request of broker 3`
fn request(step: &Json) -> Option<String> {
    let api = String::from_iter(step["request"].as_str()?.split('-').map(capitalised));
    let sender = match &step["from"] {
        Json::Null => String::new(),
        Json::Number(broker) => format!(" of broker {broker}"),
        service => format!(" of {}", clip(&in_words(service), LENGTH)),
    };
    Some(format!("one {} request{sender}", clip(&api, LENGTH)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_point_of_an_object_store_is_named_with_its_method() {
        let step = json!({"point": "PUT /bucket/N.log"});
        let said = action("kill-at-point", &step, "broker 2");
        let expected = "killed broker 2 before it sent PUT for `/bucket/N.log`";
        assert_eq!(said.as_deref(), Some(expected));
        assert!(is_at_http_point(&step));
        assert!(!is_at_http_point(&json!({"point": "fsync /log"})));
    }

    #[test]
    fn a_point_and_a_hold_are_named() {
        let step = json!({"point": "rename /t-N/N.log.swap > N.log [cleaner]"});
        assert_eq!(
            action("kill-at-point", &step, "broker 2").unwrap(),
            "killed broker 2 before it renamed `/t-N/N.log.swap` to `N.log` (thread cleaner)"
        );
        let step = json!({"request": "alter-partition", "from": 3});
        assert_eq!(
            action("hold-request", &step, "broker 1").unwrap(),
            "held one AlterPartition request of broker 3 to broker 1"
        );
        assert_eq!(action("kill", &step, "broker 1"), None);
    }
}
