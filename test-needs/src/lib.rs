//! `#[needs(docker, kcat)]` ignores a test on a machine that lacks one of them.
//!
//! A test cannot ignore itself once it runs: it could only pass. So `build.rs`, which lists the
//! names, probes the machine when the tests are first compiled.

use proc_macro::{TokenStream, TokenTree};

/// Ignores the test if a need is not met. It must come before `#[test]`.
#[proc_macro_attribute]
pub fn needs(names: TokenStream, test: TokenStream) -> TokenStream {
    let is_test_attribute = |token| match token {
        TokenTree::Group(group) => group
            .stream()
            .into_iter()
            .any(|it| it.to_string() == "test"),
        _ => false,
    };
    let mut attributes = test
        .clone()
        .into_iter()
        .take_while(|it| it.to_string() != "fn");
    assert!(
        attributes.any(is_test_attribute),
        "put #[needs] above #[test]"
    );
    let attribute = ignore_attribute(&names.to_string(), env!("NEEDS"));
    let attribute: TokenStream = attribute.parse().expect("it is Rust");
    attribute.into_iter().chain(test).collect()
}

/// `found` has a word for each need: `name=` if it is met, or else `name=VARIABLE`.
fn ignore_attribute(names: &str, found: &str) -> String {
    let mut attribute = String::new();
    for name in names.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let mut words = found.split(' ');
        let variable = words.find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
        let variable = variable.unwrap_or_else(|| panic!("test-needs/build.rs lacks `{name}`"));
        if attribute.is_empty() && !variable.is_empty() {
            attribute = format!("#[ignore = \"needs {name}; {variable}=1 runs it\"]");
        }
    }
    attribute
}

#[cfg(test)]
mod tests {
    use super::ignore_attribute;

    const FOUND: &str = "fuse_in_docker=REQUIRE_FUSE fuse= kcat=REQUIRE_CLIENTS";

    #[test]
    fn only_a_need_that_is_not_met_ignores_a_test() {
        assert_eq!(ignore_attribute("fuse", FOUND), "");
        assert_eq!(
            ignore_attribute("fuse, kcat", FOUND),
            "#[ignore = \"needs kcat; REQUIRE_CLIENTS=1 runs it\"]"
        );
    }

    #[test]
    #[should_panic(expected = "lacks `dokcer`")]
    fn an_unknown_need_is_an_error() {
        ignore_attribute("kcat, dokcer", FOUND);
    }
}
