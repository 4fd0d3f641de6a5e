//! The verdict and the digest that the first release stored still open, whole.

use checker::api::Verdict;
use checker_report::digest::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

/// Whether `part` has only fields of `whole`, with their values.
fn is_part_of(part: &Json, whole: &Json) -> bool {
    match (part, whole) {
        (Json::Object(part), _) => part.iter().all(|(name, it)| is_part_of(it, &whole[name])),
        (Json::Array(part), Json::Array(whole)) => {
            part.len() == whole.len() && part.iter().zip(whole).all(|(a, b)| is_part_of(a, b))
        }
        _ => part == whole,
    }
}

fn assert_opens<T: DeserializeOwned + Serialize>(text: &str) {
    let stored: Json = serde_json::from_str(text).expect("JSON");
    let opened: T = serde_json::from_str(text).expect("it opens");
    assert!(is_part_of(&stored, &json!(opened)), "{}", json!(opened));
}

#[test]
fn a_stored_verdict_and_digest_lose_no_field() {
    assert_opens::<Verdict>(include_str!("released/verdict.json"));
    assert_opens::<Digest>(include_str!("released/digest.json"));
}
