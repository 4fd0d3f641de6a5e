//! Style rules as tests, so that reviewers need not repeat them.
//!
//! Each rule reads the sources that git tracks, and reports file, line and fix for every violation.
//! Each has its own small test, so that a rule that stops working is noticed.

mod builds;
mod circles;
mod crates;
mod guards;
mod links;
mod notes;
mod rules;
mod source;
mod test_commands;

use source::Source;

/// Runs one rule over the repository and fails with everything it found.
fn enforce(rule: &str, check: impl Fn(&Source) -> Vec<String>) {
    let sources = source::tracked();
    assert!(
        sources.len() > 20,
        "only {} sources found: the rules read nothing",
        sources.len()
    );
    let breaches: Vec<String> = sources.iter().flat_map(check).collect();
    assert!(
        breaches.is_empty(),
        "{rule}: {} breach(es)\n{}",
        breaches.len(),
        breaches.join("\n")
    );
}

#[test]
fn lines_fit_on_a_screen() {
    enforce("lines have at most 100 columns", rules::line_length);
}

#[test]
fn no_markers_are_left_behind() {
    enforce("no leftover markers", rules::markers);
}

#[test]
fn nothing_unwraps_outside_tests() {
    enforce("no unwrap outside tests", rules::unwraps);
}

#[test]
fn every_file_says_what_it_is() {
    enforce("files open with a module doc", rules::module_doc);
}

#[test]
fn pure_cores_stay_pure() {
    enforce("pure cores know no IO, clock or runtime", guards::purity);
}

#[test]
fn only_the_command_line_prints() {
    enforce(
        "a run and the crates below it print nothing",
        guards::printing,
    );
}

#[test]
fn every_note_has_a_type() {
    enforce("no bare note or warning", notes::untyped);
}

#[test]
fn a_stall_comes_with_its_proof() {
    enforce("no private timeout accuses a broker", guards::stalls);
}

#[test]
fn the_libraries_export_by_name() {
    enforce("no new item is released by accident", guards::exports);
}

#[test]
fn no_sentence_steers_the_program() {
    enforce("messages can be reworded", guards::sentences);
}

#[test]
fn seams_are_kept() {
    enforce(
        "time, network, files and tasks go through their seams",
        guards::seams,
    );
}

#[test]
fn every_lock_has_a_name() {
    enforce(
        "locks are those of broker/runtime/src/locks.rs",
        guards::locks,
    );
}

#[test]
fn nobody_waits_by_the_clock_in_tests() {
    enforce("tests wait for conditions", rules::sleeping_tests);
}

#[test]
fn no_path_of_one_machine_is_in_the_sources() {
    enforce("no machine's paths", rules::machine_paths);
}
