//! Finds the manual, whose pages the help and the messages cite.

use std::path::Path;

const CONTENTS: &str = "docs/README.md";
const BOOK: &str = "book/index.html";
/// Where a package has the manual, beside the folder of its programs.
const IN_PACKAGE: &str = "share/doc/harness";

/// The end of the help of the program, and of the long help of its commands.
pub fn paragraph() -> String {
    paragraph_for(&std::env::current_exe().unwrap_or_default())
}

fn paragraph_for(program: &Path) -> String {
    let of_package = program.ancestors().nth(2).map(|root| root.join(IN_PACKAGE));
    let of_checkout = program.ancestors().skip(1).map(Path::to_owned);
    let mut of_checkout = of_checkout.filter(|folder| folder.join("harness/Cargo.toml").is_file());
    let has_manual = |folder: &Path| folder.join(CONTENTS).is_file();
    let root = of_package.filter(|folder| has_manual(folder));
    let Some(root) = root.or_else(|| of_checkout.find(|folder| has_manual(folder))) else {
        return format!(
            "Manual:\n  It is not installed beside this program. It begins at {CONTENTS}, in the \
             source tree\n  or below {IN_PACKAGE} in a package."
        );
    };
    let start = match root.join(BOOK).is_file() {
        true => root.join(BOOK),
        false => root.join(CONTENTS),
    };
    format!(
        "Manual:\n  {}\n  Paths such as docs/hunting.md are relative to {}",
        start.display(),
        root.display()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The paragraph for a program among these files, without the folder that has them all.
    fn among(files: &[&str], program: &str) -> String {
        let root = tempfile::tempdir().expect("a folder");
        for file in files.iter().map(|file| root.path().join(file)) {
            std::fs::create_dir_all(file.parent().expect("a folder")).expect("made");
            std::fs::write(file, "").expect("written");
        }
        let paragraph = paragraph_for(&root.path().join(program));
        paragraph.replace(&root.path().display().to_string(), "")
    }

    #[test]
    fn a_package_prefers_its_book() {
        let pages = "share/doc/harness/docs/README.md";
        let book = "share/doc/harness/book/index.html";
        assert!(among(&[pages], "bin/harness").contains(&format!(" /{pages}\n")));
        assert!(among(&[pages, book], "bin/harness").contains(&format!(" /{book}\n")));
    }

    #[test]
    fn a_checkout_has_the_manual_and_another_project_has_not() {
        let program = "target/release/harness";
        let of_checkout = among(&[CONTENTS, "harness/Cargo.toml"], program);
        assert!(of_checkout.contains(" /docs/README.md\n"), "{of_checkout}");
        assert!(among(&[CONTENTS], program).contains("not installed"));
    }
}
