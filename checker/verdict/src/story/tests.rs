//! Tests the order of a story's evidence, and the message's final location.

use checker_base::Options;
use checker_history::script::script;
use serde_json::json;

use crate::{Story, Whereabouts, check};

fn stories(text: &str) -> Vec<Story> {
    check(&script(text), &Options::default())
        .expect("a verdict")
        .stories
}

const LOST: &str = r#"
    sample x hw=0 epoch=0 asked=1
    0 ok send x=1@0 x=2@1 x=3@2
    sample x hw=3 epoch=0 asked=1
    5 ok poll x:1@0,2@1
    {"process":"nemesis","type":"info","f":"kill","value":{"fault":"kill","id":1,"step":"effective"}}
    sample x hw=1 epoch=1 asked=2
    0 ok send x=4@1 x=5@2
    1> drain
    1 ok poll x:1@0,4@1,5@2
    1< ok drain x=0..3
"#;

#[test]
fn the_story_of_a_vanished_message() {
    let stories = stories(LOST);
    let story = stories
        .iter()
        .find(|story| story.value == json!(2))
        .expect("a story");
    assert_eq!((story.key.as_str(), story.offset), ("x", Some(1)));
    assert_eq!(story.whereabouts, Whereabouts::Replaced);
    let pieces: Vec<_> = story
        .evidence
        .iter()
        .map(|piece| (piece.kind.as_str(), piece.present))
        .collect();
    assert_eq!(
        pieces,
        [
            ("watermark", None),
            ("sent", None),
            ("acknowledged", Some(true)),
            ("watermark", Some(true)),
            ("fetch", Some(true)),
            ("watermark", Some(false)),
            ("fetch", Some(false)),
            ("drain", Some(false)),
        ]
    );
    assert!(
        story
            .sentence
            .starts_with("Message 2 of x was acknowledged at offset 1")
    );
    assert!(
        story.sentence.ends_with("another message has its offset."),
        "{}",
        story.sentence
    );
}

#[test]
fn a_late_poll_from_the_deposed_leader_does_not_show_that_a_message_still_exists() {
    let late_poll = "6 ok poll x:1@0,2@1\n0 ok send x=4@1";
    let stories = stories(&LOST.replace("0 ok send x=4@1", late_poll));
    let story = stories.iter().find(|story| story.value == json!(2));
    assert_eq!(story.expect("a story").whereabouts, Whereabouts::Replaced);
}

fn audit(broker: i64, records: &str) -> String {
    format!(
        r#"{{"process":9,"type":"ok","f":"audit","value":{{"x":{{"broker":{broker},"high-watermark":9,"records":{records}}}}}}}"#
    )
}

#[test]
fn replicas_tell_where_a_message_is() {
    let config =
        r#"{"process":"sampler","type":"ok","f":"config","value":{"replication-factor":2}}"#;
    let history = |second: &str| {
        format!(
            "{config}
            0 ok send x=1@0 x=2@1 x=3@2
            1 ok poll x:1@0,3@2
            {}
            {second}",
            audit(1, "[[0,0,1],[2,0,3]]")
        )
    };
    let at = |second: &str| stories(&history(second))[0].whereabouts;
    assert_eq!(at(&audit(2, "[[0,0,1],[2,0,3]]")), Whereabouts::OnNoReplica);
    assert_eq!(
        at(&audit(2, "[[0,0,1],[1,0,2],[2,0,3]]")),
        Whereabouts::ServedElsewhere
    );
    assert_eq!(
        at(""),
        Whereabouts::Unknown,
        "the second replica was not read"
    );
}

#[test]
fn slow_is_told_from_lost() {
    let stories = stories(
        "
        0 ok send x=1@0 x=2@1
        sample x hw=1 epoch=0 asked=1
        sample x hw=1 epoch=1 asked=2
        1 ok poll x:1@0
    ",
    );
    assert_eq!(stories[0].anomaly, "unseen");
    assert_eq!(stories[0].whereabouts, Whereabouts::NotYetVisible);
}

#[test]
fn a_log_that_begins_behind_a_message_does_not_cover_it() {
    let stories = stories(
        r#"
        {"process":"sampler","type":"ok","f":"config","value":{"topic-config":{}}}
        0 ok send x=1@0 x=2@1
        1 ok poll x:1@0,2@1
        sample x start=0 hw=2 epoch=0 asked=1
        2> drain
        2 ok poll x:2@1
        2< ok drain x=0..2
        sample x start=1 hw=2 epoch=1 asked=2
    "#,
    );
    assert_eq!(stories[0].anomaly, "vanished");
    let last = stories[0].evidence.last().expect("an answer");
    assert_eq!(last.present, Some(false));
    assert_eq!(
        last.says,
        "returned log start offset 1 in leader epoch 1, which is beyond it"
    );
}

#[test]
fn a_record_without_a_value_at_a_reused_offset_is_not_the_earlier_message() {
    let config = json!({"process": "sampler", "type": "ok", "f": "config",
        "value": {"random-records": true}});
    // Without epochs, only the order of the sends shows which message the record is.
    let disk = audit(1, "[[0,null,1],[1,null,null],[2,null,5]]");
    let stories = stories(&format!("{config}{LOST}{disk}"));
    let story = stories.iter().find(|story| story.value == json!(2));
    assert_eq!(story.expect("a story").whereabouts, Whereabouts::Replaced);
}
