//! Application files, the inputs that they give, and their mistakes.

use std::sync::Arc;

use harness_base::record::Described as _;

use super::inputs::Inputs;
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
    let shown = |(number, partition, is_filtered): (i64, i32, bool)| {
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
        .next_batch(count)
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
        r#"1 1 {"id":"a-1"}"#,
        r#"0 0 {"id":2}"#,
        r#"1 1 {"id":"a-3"}"#,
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
        ("[output]\nlist = ['ls']", 2, "a shell command"),
        (
            "input.topic = 'a'\noutput.topic = ['b', 'a']",
            2,
            "this is the input topic",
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
    let variables = file.variables("h:1", "g", Path::new("/a b; reboot"));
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
