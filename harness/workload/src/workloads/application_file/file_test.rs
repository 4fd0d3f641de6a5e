//! Application files, the inputs that they give, and their mistakes.

use std::sync::Arc;

use harness_base::record::{Described as _, Record};

use super::inputs::{Inputs, NewInput};
use super::rendering::Expected;
use super::*;

fn read(text: &str, samples: &str) -> Result<ApplicationFile, SourceError> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("samples"), samples).unwrap();
    std::fs::write(dir.path().join("a.toml"), text).unwrap();
    ApplicationFile::read(&dir.path().join("a.toml"))
}

/// The first inputs as `partition key value`, with `!` if they are filtered.
fn inputs(text: &str, samples: &str, count: usize) -> Vec<String> {
    let inputs = Inputs::new(Arc::new(read(text, samples).unwrap()), 1, 2);
    let shown = |input: NewInput| {
        let NewInput {
            number,
            partition,
            is_filtered,
            ..
        } = input;
        let record = inputs.record(number);
        assert_eq!(inputs.identify(&record.borrowed(), partition), Some(number));
        assert_eq!(inputs.identify(&record.borrowed(), 1 - partition), None);
        let [key, value] =
            [record.key, record.value].map(|it| String::from_utf8(it.unwrap()).unwrap());
        format!(
            "{partition} {key} {value}{}",
            if is_filtered { "!" } else { "" }
        )
    };
    inputs
        .next_batch(count, |_| Ok(()))
        .unwrap()
        .into_iter()
        .map(shown)
        .collect()
}

#[test]
fn an_empty_file_is_the_contract_of_the_guarantee_flag() {
    assert_eq!(read("", "").unwrap().guarantee, None);
    assert_eq!(inputs("", "", 3), ["1 1 1", "0 0 2", "1 1 3"]);
}

#[test]
fn a_key_keeps_its_partition_and_a_filter_reads_the_value() {
    let text = "[input]\nvalue = '{\"n\":{{ id }},\"big\":{{ \"true\" if id > 2 else \"false\" }}}'\n\
                key = 'c{{ value.n % 3 }}'\nfiltered = 'value.big and key != \"c1\"'";
    let expected = [
        r#"0 c1 {"n":1,"big":false}"#,
        r#"1 c2 {"n":2,"big":false}"#,
        r#"0 c0 {"n":3,"big":true}!"#,
        r#"0 c1 {"n":4,"big":true}"#,
    ];
    assert_eq!(inputs(text, "", 4), expected);
    assert_eq!(read(text, "").unwrap().guarantee, Some(AT_LEAST_ONCE));
}

#[test]
fn samples_are_repeated_with_new_ids_however_they_were_saved() {
    let text = "[input]\nsamples = 'samples'\nid = { json = '/id' }";
    let expected = [
        r#"1 1 {"id": "a-1"}"#,
        r#"0 0 {"id": 2}"#,
        r#"1 1 {"id": "a-3"}"#,
    ];
    for samples in [
        "{\"id\": \"a-70\"}\n{\"id\": 9}",
        "\u{feff}{\"id\": \"a-70\"}\r\n\r\n{\"id\": 9}\r\n",
        "[\n  {\"id\": \"a-70\"},\n  {\"id\": 9}\n]\n",
    ] {
        assert_eq!(inputs(text, samples, 3), expected);
    }
}

#[test]
fn a_sample_is_never_a_template() {
    let text = "[input]\nsamples = 'samples'\nkey = '{{ id }}:{{ value }}'";
    assert_eq!(
        inputs(text, "{{ 6 * 7 }}", 1),
        ["0 1:{{ 6 * 7 }} {{ 6 * 7 }}"]
    );
}

#[test]
fn a_mistake_has_its_line_and_a_suggestion() {
    for (text, line, says) in [
        ("\n[ouptut]", 2, "did you mean `output`?"),
        ("[input]\ntopics = 'a'", 2, "did you mean `topic`?"),
        (
            "guarantee = 'at-least-one'",
            1,
            "did you mean `at-least-once`?",
        ),
        ("[output]\ntopic = 'a'\nrestart = true", 3, "move it above"),
        ("[input]\n\nvalue = '{{ idd }}'", 3, "did you mean `id`?"),
        ("[input]\nvalue = '{id}'", 2, "two braces"),
        ("[input]\nvalue = 'same'", 1, "put `{{ id }}`"),
        (
            "[input]\nvalue = '{{ id }}'\nid = { json = '/id' }",
            1,
            "finds 0 ids in the input `1`",
        ),
        ("[input]\nfiltered = 'id =='", 2, "syntax error"),
        ("[input]\nsamples = 'samples'", 1, "say where it is"),
        ("[input]\nsamples = 'gone'", 2, "cannot be read"),
        (
            "[input]\nsamples = 'samples'\nid = { json = '/id' }",
            2,
            "sample 2 has no id",
        ),
        (
            "[input]\nlist = 'true'\ntopic = 'a'",
            3,
            "`topic` excludes `list`",
        ),
        (
            "[output]\nid = { json = '$.order.id' }",
            2,
            "did you mean `/order/id`?",
        ),
        ("[output]\nid = '/order'", 2, "a table such as { json"),
        (
            "[output]\nid = { pattern = '(' }",
            2,
            "invalid regular expression",
        ),
        ("[output]\ntopic = 'a b'", 2, "letters, digits"),
        ("[output]\nlist = ['ls']", 2, "a string in quotes"),
        (
            "input.topic = 'a'\noutput.topic = ['b', 'a']",
            2,
            "this is the input topic",
        ),
        ("\ninstances = 0", 2, "number from 1 to 16"),
        (
            "[[output]]\ntopic = 'a'\n[[output]]\nwhen = 'id > 1'",
            3,
            "needs a `topic` or a `list`",
        ),
        (
            "[[output]]\ntopic = 'a'\n[[output]]\ntopic = 'a'",
            4,
            "an earlier output",
        ),
        ("[[output]]\nwhen = 'idd > 1'", 2, "did you mean `id`?"),
        ("[output]\nsum = 'uuid'", 2, "must give a number"),
        (
            "[output]\ncount = true\nid.key = true",
            3,
            "only final values",
        ),
        ("[output]\ngroup-by = 'key'", 2, "add `count = true`"),
        (
            "allow-existing = true\noutput.count = true",
            2,
            "must begin without a value",
        ),
        (
            "input.list = 'ls'\noutput.when = 'id'",
            2,
            "a source has none",
        ),
        (
            "[output]\nlist = 'ls'\ndecode = 'cat'",
            3,
            "`decode` excludes `list`",
        ),
        ("env.A = '{{ env.NOT_SET_ANYWHERE }}'", 1, "is not set"),
    ] {
        let error = read(text, "{\"id\": 1}\n{\"di\": 2}\n").expect_err(text);
        assert!(
            error.line == line && error.what.contains(says),
            "{text}: {error}"
        );
    }
}

#[test]
fn a_value_that_a_shell_would_interpret_is_refused_in_a_command() {
    let file = read("setup = 'rm -r {{ dir }}/state'\nenv.DIR = '{{ dir }}'", "").unwrap();
    let variables = file.variables("h:1", "g", Path::new("/a b; reboot"), 1);
    let script = file
        .setup
        .as_ref()
        .unwrap()
        .render(&file.source(), &variables, true);
    assert!(
        script
            .unwrap_err()
            .what
            .contains("the shell would interpret")
    );
    assert_eq!(file.environment(&variables).unwrap()[0].1, "/a b; reboot");
}

#[test]
fn a_sample_keeps_every_byte_but_those_of_its_id() {
    let text = "[input]\nsamples = 'samples'\nid = { json = '/a~1b/1/id' }";
    let sample = concat!(
        r#"{"z": 10.10,"big":123456789012345678901234, "s": "\u00e9\/]\"", "id": 5,"#,
        "\r\n\t",
        r#""a/b" : [ {"id": 1E3}, {"id" :"000123" } ]}"#
    );
    let expected = format!("1 1 {}", sample.replace("000123", "000001"));
    for samples in [format!("{sample}\n"), format!("[ {sample} ,{sample}]")] {
        assert_eq!(inputs(text, &samples, 1)[0], expected);
    }
}

#[test]
fn the_header_of_a_table_is_no_sample() {
    let id = read("input.id.pattern = '^[^,]+'", "").unwrap().input.id;
    let parsed = |text| samples::parse(Path::new("a.CSV"), text, id.as_ref()).unwrap();
    assert_eq!(parsed("id,line1\r\n7,a\r\n"), ["7,a"]);
    assert_eq!(parsed("6,b\n7,a\n"), ["6,b", "7,a"]);
}

#[test]
fn each_output_has_its_own_expectation_of_an_input() {
    let text = "input.key = 'k'\n[[output]]\ntopic = 'a'\nwhen = 'value > 1'\n\
                [[output]]\ntopic = 'b'\ncount = true\n\
                [[output]]\ntopic = 'c'\nsum = 'value / 4'\ngroup-by = 'value % 2'";
    let inputs = Inputs::new(Arc::new(read(text, "").unwrap()), 1, 2);
    let batch = inputs.next_batch(2, |_| Ok(())).unwrap();
    assert_eq!(batch[0].expected[0], Expected::Nothing);
    assert_eq!(batch[1].expected[0], Expected::Record);
    assert_eq!(batch[1].amount_in(1), Some(("k", 1.0)));
    assert_eq!(batch[1].amount_in(2), Some(("0", 0.5)));
}

#[test]
fn a_total_is_read_as_text_or_as_kafka_serializes_numbers() {
    let file = read("input.value = 'click'\noutput.count = true", "").unwrap();
    let aggregation = file.outputs[0].aggregation.as_ref().unwrap();
    let total = |value: &[u8]| {
        let record = Record {
            key: Some(&b"k"[..]),
            value: Some(value),
            ..Record::default()
        };
        aggregation.total_in(&record).map(|total| total.value)
    };
    assert_eq!(total(b"12345678"), Some(12_345_678.0));
    assert_eq!(total(&49_i64.to_be_bytes()), Some(49.0));
    assert_eq!(total(&(-3_i32).to_be_bytes()), Some(-3.0));
    for double in [0.0, -2.5, 19.2_f64] {
        assert_eq!(total(&double.to_be_bytes()), Some(double));
    }
    assert_eq!(total(b"{\"n\": 1}"), None);
    for line in ["a b|7", "a b | 7", "a b\t7.0"] {
        let total = aggregation.total_in_line(line).unwrap();
        assert_eq!((total.key.as_str(), total.value), ("a b", 7.0));
    }
}

const LATEST: &str =
    "input.key = 'c{{ id % 2 }}'\noutput = { list = 'cat store', latest = true }\n";

#[test]
fn a_tombstone_has_no_value_and_deletes_its_key() {
    let text = format!("{LATEST}input.tombstone = 'id > 2'");
    let inputs = Inputs::new(Arc::new(read(&text, "").unwrap()), 1, 1);
    let batch = inputs.next_batch(5, |_| Ok(())).unwrap();
    let updates = Vec::from_iter(batch.iter().filter_map(|input| input.update_in(0)));
    assert_eq!(
        updates,
        [("c1", 1), ("c0", 2), ("c1", 0), ("c0", 0), ("c1", 0)]
    );
    let tombstone = inputs.record(5);
    assert_eq!(tombstone.value, None);
    assert_eq!(inputs.identify(&tombstone.borrowed(), 0), Some(5));
}

#[test]
fn mistakes_about_latest_values_and_containers_come_with_their_fixes() {
    for (text, fix) in [
        (
            "output = { list = 'cat store', latest = true }",
            "add to [input] a key",
        ),
        (
            "input.key = 'k'\noutput.latest = true",
            "add a `list` command",
        ),
        ("input.tombstone = 'id > 2'", "say `latest = true`"),
        ("output.deletes = 'id > 2'", "needs `latest = true`"),
        ("container.service = 'sink'", "a `compose` file"),
        ("container = { image = 'a', service = 'b' }", "remove one"),
        ("container.imgae = 'a'", "did you mean `image`"),
        (
            "container.image = 'a'\noutput = { list = 'ls', list-in = 'db' }",
            "add `compose`",
        ),
    ] {
        let why = read(text, "").unwrap_err().what;
        assert!(why.contains(fix), "{text}: {why}");
    }
}
