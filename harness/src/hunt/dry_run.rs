//! `harness hunt --dry-run`.

use harness_base::exit::Exit;
use harness_hunt::draw::{Capabilities, draw_trial};
use harness_hunt::hunt::{Setup, survey};
use harness_hunt::{Refusal, Subject};
use harness_options::flags;
use nemesis_core::FaultKind;

use super::progress::shown_time;
use crate::dry_run::{Description, Footprint};

/// Prints what the dry run of a single run would about the client settings and the programs.
pub(super) fn print_warnings(subject: &Subject) {
    subject.args.access.report();
    for missing in subject.args.missing_programs() {
        warning!(ProgramMissing, "{missing}");
    }
}

/// Says what the hunt may do. The cluster is not asked what it supports, since that would start
/// its brokers, so the hunt itself may draw less.
pub(super) fn describe(mut setup: Setup) -> Result<Description, Refusal> {
    print_warnings(&setup.subject);
    let capabilities = setup.choices.capabilities(&mut setup.subject, None);
    let subject = &setup.subject;
    // Flags that allow no plan are refused here, and not after the cluster was started.
    draw_trial(setup.choices.first_seed, &capabilities, subject)
        .map_err(|why| (Exit::Usage, why))?;

    let drawn = drawn_flags(&capabilities);
    let kinds = capabilities.kinds.iter().copied();
    let footprint =
        Footprint::new(&subject.args, subject.driver.as_ref(), kinds).with_drawn(&drawn);
    let mut steps = footprint.beginning();
    steps.extend(drawn_broker_settings(subject, &capabilities, &drawn));
    if setup.runs_cases() {
        steps.extend(footprint.conformance("all; --no-conform skips them"));
    }
    if capabilities.application.is_none() && !capabilities.is_simulated {
        steps.push(calibration(subject, &capabilities));
    }
    let tests_clients = capabilities.application.is_some()
        || flags::library_features(&capabilities.given).is_some();
    if tests_clients && capabilities.kinds.contains(&FaultKind::Pause) {
        steps.push(
            "PAUSE ALL BROKERS at once in some runs, for up to about two minutes, to outlast the \
             clients' timeouts (a --nemesis without pause skips it)"
                .to_owned(),
        );
    }
    let has_dense_plans = capabilities.application.is_none() && !capabilities.tests_only_library;
    if has_dense_plans && !capabilities.kinds.is_empty() {
        steps.push(
            "make some plans dense, with several partitions, transactions and groups at once, and \
             with a delay of replication and further elections as far as --nemesis has them"
                .to_owned(),
        );
    }
    steps.extend(footprint.test());
    if !drawn.is_empty() {
        steps.push(format!(
            "draw these flags, each of which you can give instead: --{}",
            drawn.join(", --")
        ));
    }
    if let Some(terms) = &setup.baseline {
        let name = terms.name();
        steps.push(format!(
            "start the baseline ({name}), and repeat each failed plan on new clusters of both builds"
        ));
    }
    if setup.limits.shrinks {
        steps.push(
            "repeat a failed run with fewer and milder faults, to shrink it (--no-shrink skips it)"
                .to_owned(),
        );
    }
    steps.extend(footprint.clean_up());
    let workloads = match capabilities.secondaries {
        0 => String::new(),
        more => format!(", with {} workloads in each run,", more + 1),
    };
    let hunt = format!("a hunt of {}{workloads} may", shown_time(setup.limits.time));
    Ok(footprint.description(&hunt, steps))
}

/// The names of the flags that the hunt may draw. That of an application draws none.
fn drawn_flags(capabilities: &Capabilities) -> Vec<&'static str> {
    let mut names = Vec::new();
    for flag in flags::ALL {
        let is_free = match flag.name {
            name if name == flags::BROKER_CONFIG.name => !capabilities.timers.is_empty(),
            name if name == flags::BROKERS.name && !capabilities.is_simulated => false,
            // A simulation always restarts and compares, unless the user says otherwise.
            _ if flags::is_sparing(flag) && capabilities.is_simulated => false,
            name => !capabilities.fixed.contains(&name),
        };
        if flag.drawn_range.is_some() && is_free && capabilities.application.is_none() {
            names.push(flag.name);
        }
    }
    names
}

fn drawn_broker_settings(
    subject: &Subject,
    capabilities: &Capabilities,
    drawn: &[&str],
) -> Option<String> {
    let mut names = Vec::new();
    if drawn.contains(&flags::BROKER_CONFIG.name) {
        names.extend(capabilities.timers.iter().map(|timer| timer.name.clone()));
    }
    if drawn.contains(&flags::DURABILITY.name) {
        names.push(flags::DURABILITY.name.to_owned());
    }
    if drawn.contains(&flags::FAST_AGING.name) {
        let aging = subject.args.aging_settings();
        for (name, _) in aging {
            if !names.contains(&name) {
                names.push(name);
            }
        }
    }
    let step = format!(
        "start new brokers with drawn settings: {}",
        names.join(", ")
    );
    (!names.is_empty()).then_some(step)
}

fn calibration(subject: &Subject, capabilities: &Capabilities) -> String {
    let brokers = subject.args.get(&flags::BROKERS);
    let faults = survey::calibration(capabilities, brokers, 0).plan.faults;
    let faults = Vec::from_iter(
        (faults.iter()).map(|fault| format!("{}: {}", fault.action.kind(), fault.describe())),
    );
    match faults.is_empty() {
        true => "begin with a light run without faults".to_owned(),
        false => format!(
            "measure how fast the cluster reacts, in a light run with these faults ({})",
            faults.join("; ")
        ),
    }
}
