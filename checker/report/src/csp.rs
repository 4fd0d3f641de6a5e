//! The page's content security policy: it may run the one script and apply the one style sheet
//! that are part of it, and load nothing. Hostile text that got into the page unescaped (which
//! tests rule out) would still not run.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA256, digest};

/// The policy for a page with this script and this style sheet.
pub fn policy(script: &str, style: &str) -> String {
    format!(
        "default-src 'none'; script-src '{}'; style-src '{}'; img-src data:; base-uri 'none'; \
         form-action 'none'",
        source(script),
        source(style)
    )
}

fn source(text: &str) -> String {
    let hash = digest(&SHA256, text.as_bytes());
    format!("sha256-{}", STANDARD.encode(hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_the_sha_256_of_the_text_in_base64() {
        let expected = "sha256-ungWv48Bz+pBQUDeXa4iI7ADYaOWF3qctBD/YfIAFa0=";
        assert_eq!(source("abc"), expected);
    }

    #[test]
    fn the_policy_allows_nothing_but_its_own_parts() {
        let policy = policy("alert(1)", "a{}");
        assert!(policy.starts_with("default-src 'none'; script-src 'sha256-"));
        assert!(!policy.contains("unsafe") && !policy.contains("http"));
    }
}
