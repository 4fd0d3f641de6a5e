//! The registry is shared, so each test has secrets of its own.

use std::io::Write as _;

use proptest::prelude::*;
use serde_json::json;

use super::names::{find, find_in_word};
use super::*;

#[test]
fn a_secret_is_distinguished_from_its_location() {
    for name in [
        "sasl.password",
        "listener.name.a.plain.sasl.jaas.config",
        "ssl.key.pem",
        "ssl.keystore.key",
        "clientSecret",
        "KUBE_TOKEN",
    ] {
        assert!(is_secret(name), "{name}");
    }
    for name in [
        "ssl.key.location",
        "sasl.oauthbearer.token.endpoint.url",
        "--password-file",
        "delegation.token.max.lifetime.ms",
        "ssl.ca.pem",
    ] {
        assert!(!is_secret(name), "{name}");
    }
}

#[test]
fn secrets_are_found_in_commands() {
    let text = r#"A_TOKEN=one ctl --password 't w o' --token "$T" x://u:three@h secret=\"four\" # the password is"#;
    let found: Vec<&str> = find(text).into_iter().map(|at| &text[at.place]).collect();
    assert_eq!(found, ["one", "t w o", "four", "three"]);
    let remote = "sshpass -p Zq4abCD ssh -p 22 a";
    let found: Vec<&str> = find(remote)
        .into_iter()
        .map(|at| &remote[at.place])
        .collect();
    assert_eq!(found, ["Zq4abCD"]);
    assert_eq!(
        masked("a\n\"ssl.key.password\" = \"x y\nb=1"),
        "a\n\"ssl.key.password\" = \"[hidden]\nb=1"
    );
}

#[test]
fn secrets_are_found_in_each_usual_form_of_an_argument() {
    for (previous, word, expected) in [
        ("--dbPass", "Zq1ab", Some("Zq1ab")),
        ("--password-prod", "Zq2abCD", Some("Zq2abCD")),
        ("--signing-key", "Zq3ab", Some("Zq3ab")),
        ("--user", "admin:Zq4abCD", Some("Zq4abCD")),
        ("-H", "Authorization: Token Zq5ab", Some("Zq5ab")),
        ("app", "pw=Zq6ab", Some("Zq6ab")),
        ("--db", "postgres://app:Zq7/x+Y@db/x", Some("Zq7/x+Y")),
        ("--dsn", "app:Zq8ab@tcp(db:3306)/x", Some("Zq8ab")),
        ("--db", "jdbc:oracle:thin:app/Zq9ab@db", Some("Zq9ab")),
        (
            "--git",
            "https://ZqTok8abcdefghijk@h/r",
            Some("ZqTok8abcdefghijk"),
        ),
        ("--user", "1000:1000", None),
        ("--password-length", "12", None),
        ("--git", "ssh://git@h/r", None),
        ("--url", "http://h:80/users/a@b", None),
        ("--db", "jdbc:oracle:thin:@db/x", None),
    ] {
        let found = find_in_word(previous, word).pop();
        assert_eq!(found.map(|found| &word[found.place]), expected, "{word}");
    }
}

#[test]
fn a_secret_within_another_leaves_nothing_of_that() {
    remember("aardvark");
    remember("aardvark-17");
    assert_eq!(hidden("<aardvark-17>"), "<***********>");
}

#[test]
fn a_confidential_value_is_masked_however_a_log_escapes_it() {
    remember_confidential("vendor.a", "Zeb/ra\"7<é\\Qx=");
    for spelling in [
        "Zeb/ra\"7<é\\Qx=",
        r#"Zeb\/ra\"7\u003c\u00e9\\Qx\u003d"#,
        r#"Zeb/ra"7<\u00E9\\Qx\="#,
        "Zeb&#x2F;ra&#34;7&lt;&eacute;\\Qx=",
        "Zeb%2Fra%227%3C%C3%A9%5CQx%3D",
        "Zeb/ra\"7<Ã©\\Qx=",
        "Zeb/ra\"7<?\\Qx=",
    ] {
        let text = hidden(&format!("got {spelling} today"));
        assert!(
            text.starts_with("got ****") && text.ends_with(" today"),
            "{text}"
        );
        assert!(!text.contains("ra") && !text.contains("Qx"), "{text}");
    }
}

#[test]
fn the_text_around_an_escaped_value_stays() {
    remember_confidential("vendor.g", "a/Quokka9^é+d");
    assert_eq!(
        hidden("name = a/Quokka9^Ã©+d\nd = a%2FQuokka9^?+d and d"),
        "name = ****************\nd = *************** and d"
    );
}

#[test]
fn a_part_of_a_confidential_value_is_masked_alone() {
    for (value, part) in [
        (
            "a.Module required login=\"bob\" pw=\"o k a p i\";",
            "o k a p i",
        ),
        (
            "jdbc:postgresql://db:5432/x?ssl=true&pwd=gazelle",
            "gazelle",
        ),
        ("https://bob:w%40lrus@example.com/x", "w@lrus"),
        (
            "AccountName=x;AccountKey=bGxh/bWE+Zm9v==;",
            "bGxh/bWE+Zm9v==",
        ),
        ("{\"id\": 1, \"k\": \"ocelot\"}", "ocelot"),
        ("bob:marmot", "marmot"),
        ("Bearer Tapir0123", "Tapir0123"),
        ("https://example.com/hooks/Ibex4567/post", "Ibex4567"),
        (
            "-----BEGIN X-----\nTWFuYXRlZQ01\n-----END X-----",
            "TWFuYXRlZQ01",
        ),
    ] {
        remember_confidential("vendor.b", value);
        assert_eq!(hidden(part), "*".repeat(part.len()), "{value}");
    }
    let innocent = "login is required: pw=, port 5432, ssl=true, id";
    assert_eq!(hidden(innocent), innocent);
}

#[test]
fn a_common_value_is_masked_only_after_its_name() {
    for (key, value) in [
        ("vendor.c", "1"),
        ("vendor.d", "true"),
        ("vendor.e", "30000"),
        ("vendor.f", "4711"),
        ("vendor.use.token", "true"),
    ] {
        remember_confidential(key, value);
    }
    assert_eq!(
        hidden("vendor.c = 1, \"vendor.d\":true; 1 is true for 30000 or 147110, not 4711"),
        "vendor.c = *, \"vendor.d\":****; 1 is true for 30000 or 147110, not ****"
    );
}

#[test]
fn a_secret_is_found_in_each_notation() {
    for (text, secret) in [
        (r#"curl -d '{"password":"yak"}'"#, "yak"),
        (r#"{\"apiKey\": \"yak\"}"#, "yak"),
        ("curl -H 'Authorization: Bearer yak' x", "yak"),
        ("db:\n  password: Yak123x\n", "Yak123x"),
        (r"app --password 'y'\''ak' -v", r"y'\''ak"),
        ("postgres://u:Ab3,xY9@db/x", "Ab3,xY9"),
        (r#"DB_PASS="y\"ak" app"#, r#"y\"ak"#),
    ] {
        let found = Vec::from_iter(find(text).into_iter().map(|found| &text[found.place]));
        assert_eq!(found, [secret], "{text}");
    }
    for text in [
        "select 1 where user_id = 5",
        "psql --no-password --quiet",
        "password: wrong",
        "PLAINTEXT://a:1,SSL://b:2",
        r#"["http://a:1","bob@b"]"#,
        "PWD=/tmp app --use-token true --credentials /etc/passwd",
        "PASSWORD={{ env.PASSWORD }}",
    ] {
        assert!(find(text).is_empty(), "{text}");
    }
}

#[test]
fn a_variable_with_a_common_value_or_a_location_garbles_nothing() {
    for (name, value) in [
        ("A_PASSWORD", "1"),
        ("B_PASSWORD", "2027"),
        ("C_PASSWORD", "kafka"),
        ("PWD", "/data/Bob7"),
        ("D_PASSWORD_FILE", "/run/Keys9/db"),
        ("E_CREDENTIALS", "/etc/passwd"),
    ] {
        remember_variable(name, value);
    }
    let text = "2027-01-05 kafka 1 in /data/Bob7 read /run/Keys9/db and /etc/passwd";
    assert_eq!(hidden(text), text);
    assert_eq!(hidden("C_PASSWORD=kafka"), "C_PASSWORD=*****");
}

#[test]
fn an_ordinary_word_stays_in_our_own_text_unless_it_follows_its_name() {
    for word in [
        "invoke",
        "lost-write",
        "read_committed",
        "730519",
        "sampler!",
    ] {
        remember_variable("F_PASSWORD", word);
    }
    let line =
        r#"{"time":730519,"process":"sampler","type":"invoke","lost-write":"read_committed"}"#;
    assert_eq!(publishable_json(line), line);
    assert_eq!(publishable("F_PASSWORD=invoke"), "F_PASSWORD=******");
    assert_eq!(hidden("login with invoke"), "login with ******");
}

#[test]
fn a_value_whose_name_is_only_a_hint_stays_in_our_own_text() {
    remember_variable("CACHE_KEY", "3f9a0c77e1");
    assert_eq!(publishable("repo:3f9a0c77e1"), "repo:3f9a0c77e1");
    assert_eq!(hidden("key 3f9a0c77e1"), "key **********");
}

#[test]
fn masked_json_stays_well_formed() {
    let secret = "Ko\"ala'\\é7\n";
    remember_variable("G_TOKEN", secret);
    remember_variable("H_TOKEN", "5");
    let nested = json!(secret).to_string();
    let quoted = secret.replace('\'', r"'\''");
    let text = json!({"a": [format!("<{secret}>"), nested, quoted], "H_TOKEN": 5}).to_string();
    let masked = publishable_json(&text);
    assert!(
        !masked.contains("Ko") && !masked.contains("ala"),
        "{masked}"
    );
    let masked: Json = serde_json::from_str(&masked).unwrap();
    assert_eq!(masked["H_TOKEN"], 5);
    assert_eq!(masked["a"].as_array().unwrap().len(), 3);
}

#[test]
fn a_stream_is_masked_wherever_it_is_split() {
    remember_variable("I_TOKEN", "Lemur/4\n1x");
    remember_variable("J_TOKEN", "Di/ngo7x");
    remember_variable("K_TOKEN", "7");
    remember_variable("L_TOKEN", "wombat");
    let text = "a Lemur/4\n1x b Di\\u002fngo7x K_TOKEN = 7, wombat. Di";
    let expected = "a *******\n** b ************* K_TOKEN = *, ******. Di";
    for size in 1..=text.len() {
        let mut written = Vec::new();
        let mut stream = Masking::new(&mut written);
        for piece in text.as_bytes().chunks(size) {
            stream.write_all(piece).unwrap();
        }
        drop(stream);
        assert_eq!(String::from_utf8_lossy(&written), expected, "{size}");
    }
}

#[test]
fn a_stream_holds_back_only_what_may_begin_a_secret() {
    remember_variable("M_TOKEN", "Numbat55");
    remember("Numbat/66");
    let mut written = Vec::new();
    let mut stream = Masking::new(&mut written);
    stream
        .write_all(b"M_TOKEN=Numbat55 Numbat/66 bye: Numb")
        .unwrap();
    // As if the process were killed.
    std::mem::forget(stream);
    assert_eq!(written, b"M_TOKEN=******** ********* bye: ");
}

#[test]
fn a_stored_command_comes_back_whole() {
    remember_variable("N_PASSWORD", "Quoll808");
    let script = "O_TOKEN='x y' run pg://shop:s%40fe@db";
    let words = [
        "app",
        "--o-secret",
        "a 'b",
        "--o-secret=c",
        "-pQuoll808",
        "-c",
        script,
    ];
    let words = words.map(str::to_owned);
    let stored = commands::conceal(&words);
    assert_eq!(
        stored[2..],
        [
            "[hidden:O_SECRET]",
            "--o-secret=[hidden:O_SECRET_2]",
            "-p[hidden:N_PASSWORD]",
            "-c",
            "O_TOKEN='[hidden:O_TOKEN]' run pg://shop:[hidden:SHOP_PASSWORD]@db"
        ]
    );
    assert_eq!(commands::conceal(&stored), stored);
    assert_eq!(commands::reveal(&stored).unwrap(), words);
}

#[test]
fn a_command_never_runs_with_a_mask() {
    for (word, fix) in [
        ("[hidden:NOT_SET]", "set HARNESS_SECRET_NOT_SET"),
        ("[hidden]", "write the secret"),
        ("******", "write the secret"),
    ] {
        let words = ["app", "--password", word].map(str::to_owned);
        assert!(
            commands::reveal(&words).unwrap_err().contains(fix),
            "{word}"
        );
    }
}

proptest! {
    #[test]
    fn nothing_follows_the_name_of_a_secret(before in "[ -~\u{e9}]{0,20}", after in "[ -~\u{e9}]{0,20}") {
        let text = format!("{before} sasl.password=Zq9Zq9{after}");
        prop_assert!(!masked(&text).contains("Zq9Zq9"));
        prop_assert!(find(&text).into_iter().any(|at| text[at.place].starts_with("Zq9Zq9")));
    }
}
