//! The parts common to all pages: both themes' colours, the style sheet, the script for the theme
//! and copy buttons, and the content security policy that allows only these.

use checker_draw::{Theme, ink};

use crate::csp;

const STYLE: &str = include_str!("../templates/report.css");
const SCRIPT: &str = include_str!("../templates/shell.js");

/// A page's policy, style sheet and script.
pub struct Shell {
    /// Its content security policy.
    pub policy: String,
    /// Its one style sheet.
    pub style: String,
    /// Its one script.
    pub script: String,
}

impl Shell {
    /// Builds the shell, with the page's additional style and scripts.
    pub fn new(style: &str, scripts: &[&str]) -> Shell {
        let (light, dark) = (ink::variables(Theme::Light), ink::variables(Theme::Dark));
        let style = format!(
            ":root{{color-scheme:light dark;{light}}}\
             @media(prefers-color-scheme:dark){{:root:not([data-theme=light]){{{dark}}}}}\
             :root[data-theme=dark]{{color-scheme:dark;{dark}}}\
             :root[data-theme=light]{{color-scheme:light}}\
             @media print{{:root{{color-scheme:light;{light}}}}}\n{}\n{STYLE}{style}",
            ink::classes()
        );
        let script = SCRIPT.to_owned() + &scripts.concat();
        Shell {
            policy: csp::policy(&script, &style),
            style,
            script,
        }
    }
}
