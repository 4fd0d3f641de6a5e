//! Which checkout's files a stored run gets.

use std::fs;

use super::*;

/// A folder with these empty files.
struct Machine(tempfile::TempDir);

impl Machine {
    fn with(files: &[&str]) -> Self {
        let top = tempfile::tempdir().unwrap();
        for file in files.iter().map(|file| top.path().join(file)) {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
        }
        Self(top)
    }

    /// A word of a run in `there`, as it is used `here`. `@` stands for the machine's folder. A
    /// file that both have in common is marked.
    fn word(&self, there: &str, here: &str, word: &str) -> String {
        let top = self.0.path().canonicalize().unwrap();
        let mut checkouts = Checkouts {
            there: top.join(there),
            here: top.join(here),
            shared: Vec::new(),
        };
        let top = top.to_str().unwrap();
        match checkouts.word(&word.replace('@', top)) {
            Ok(word) if checkouts.shared.is_empty() => word.replace(top, "@"),
            Ok(word) => word.replace(top, "@") + " (shared)",
            Err(_) => "refused".to_owned(),
        }
    }
}

#[test]
fn every_spelling_of_a_path_leads_into_the_current_checkout_or_is_refused() {
    let machine = Machine::with(&["a/my.toml", "b/my.toml", "c/other", "shared/my.toml"]);
    for (stored, expected) in [
        ("my.toml", "my.toml"),
        ("@/a/my.toml", "@/b/my.toml"),
        ("../a/my.toml", "@/b/my.toml"),
        ("@/b/../a/my.toml", "@/b/my.toml"),
    ] {
        for flag in OF_BUILDS {
            let word = format!("--{flag}={stored}");
            assert_eq!(
                machine.word("a", "b", &word),
                format!("--{flag}={expected}")
            );
            assert_eq!(machine.word("a", "c", &word), "refused");
        }
    }
    for word in ["--target=@/shared/my.toml", "--target=../shared/my.toml"] {
        assert_eq!(machine.word("a", "b", word), format!("{word} (shared)"));
    }
    assert_eq!(machine.word("a", "c", "--target=kafka"), "--target=kafka");
    assert_eq!(
        machine.word("gone", "b", "--driver=@/gone/my.toml"),
        "--driver=@/b/my.toml"
    );
}

#[test]
fn only_a_file_of_settings_is_borrowed_from_the_other_checkout() {
    let machine = Machine::with(&["a/client", "b/client", "c/other"]);
    let word = "--client-config-file=client";
    assert_eq!(machine.word("a", "b", word), word);
    assert_eq!(
        machine.word("a", "c", word),
        "--client-config-file=@/a/client (shared)"
    );
}

#[test]
fn a_subfolder_is_in_the_same_checkout_but_a_worktree_is_not() {
    let files = [
        "a/.git",
        "a/my.toml",
        "a/ci/x",
        "a/tree/.git",
        "b/.git",
        "b/my.toml",
    ];
    let machine = Machine::with(&files);
    let word = "--target=my.toml";
    assert_eq!(
        machine.word("a", "a/ci", word),
        "--target=@/a/my.toml (shared)"
    );
    assert_eq!(machine.word("a", "a/tree", word), "refused");
    assert_eq!(
        machine.word("a/ci", "b", "--target=../my.toml"),
        "--target=@/b/my.toml"
    );
    assert_eq!(
        machine.word("tmp", "b", "--target=@/a/my.toml"),
        "--target=@/b/my.toml"
    );
}

#[test]
fn a_command_starts_the_programs_of_the_current_checkout() {
    let machine = Machine::with(&["a/app.py", "b/app.py", "c/other"]);
    let word = "--exec=python3 @/a/app.py --jar=@/a/app.jar 'two words'";
    assert_eq!(machine.word("a", "b", word), word.replace("@/a/", "@/b/"));
    assert_eq!(machine.word("a", "c", word), "refused");
    assert_eq!(
        machine.word("a", "b", "--exec=./app \"x\""),
        "--exec=./app \"x\""
    );
}
