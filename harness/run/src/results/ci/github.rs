//! Writes the job summary and annotations when the harness runs in GitHub Actions.

use std::io::{self, Write as _};
use std::path::Path;

use checker_base::text::{clip, visible};

use harness_base::output;
use harness_base::secrets;

/// In bytes. GitHub drops a step's whole summary if it is larger.
const SUMMARY: u64 = 1 << 20;
/// GitHub shows this many errors for a step, and this many warnings.
const ANNOTATIONS: usize = 10;

/// One line at the top of a workflow's page.
pub struct Annotation {
    /// An error that fails the job, as opposed to a warning.
    pub red: bool,
    pub title: String,
    pub text: String,
    /// The command that reproduces the run.
    pub command: String,
}

impl Annotation {
    fn line(&self) -> String {
        let data = |text: &str| visible(text).replace('%', "%25").replace('\n', "%0A");
        format!(
            "::{} title={}::{}%0ARun it again: {}",
            if self.red { "error" } else { "warning" },
            data(&clip(&self.title, 200))
                .replace(':', "%3A")
                .replace(',', "%2C"),
            data(&clip(&self.text, 2_000)),
            data(&self.command),
        )
    }
}

/// Reports to GitHub Actions, and does nothing elsewhere. Annotations go to standard error, which
/// the runner also reads, so that the output of `--json` stays one object.
pub fn report(summary: &str, annotations: &[Annotation]) {
    if !output::on_github() {
        return;
    }
    for red in [true, false] {
        for one in annotations
            .iter()
            .filter(|one| one.red == red)
            .take(ANNOTATIONS)
        {
            // There is nowhere to report a failure of standard error.
            let _ = writeln!(io::stderr(), "{}", secrets::publishable(&one.line()));
        }
    }
    if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY")
        && let Err(error) = append(Path::new(&path), summary)
    {
        to_stderr!(
            "the job's summary ({}) lacks this result: {error}",
            path.display()
        );
    }
}

fn append(path: &Path, summary: &str) -> io::Result<()> {
    let mut file = std::fs::File::options()
        .create(true)
        .append(true)
        .open(path)?;
    let text = format!("\n{}", secrets::publishable(summary));
    if file.metadata()?.len() + text.len() as u64 > SUMMARY {
        return Err(io::Error::other(
            "a step's summary is limited to 1 MiB; run `harness index` in a separate step to \
             summarize all runs",
        ));
    }
    file.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_annotation_is_one_command_whatever_it_says() {
        let annotation = Annotation {
            red: true,
            title: "a,file=b::c".to_owned(),
            text: "%0A\r\n::notice::d".to_owned(),
            command: "e".to_owned(),
        };
        let line = "::error title=a%2Cfile=b%3A%3Ac::%250A␍%0A::notice::d%0ARun it again: e";
        assert_eq!(annotation.line(), line);
    }

    #[test]
    fn many_runs_in_one_step_do_not_cost_it_its_summary() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let taken = (0..20).filter(|_| append(file.path(), &"x".repeat(59_999)).is_ok());
        assert_eq!(taken.count(), 17);
        assert_eq!(file.path().metadata().expect("there").len(), 17 * 60_000);
    }
}
