//! The frozen types agree with the current ones, and refuse what they cannot express.

use clap::Parser as _;

use super::agent::Cli;
use super::{Action, FaultKind, Layout, Schedule, ScheduleSpec, SpecError, Target};
use crate::agent::{AgentCommand, PortsOf};
use crate::wire::Request;

fn spec(kind: FaultKind) -> ScheduleSpec {
    let mut layout = Layout::new(3);
    layout.services = vec!["zookeeper".to_owned()];
    let mut coordinators = vec![Target::GroupCoordinator, Target::TransactionCoordinator];
    coordinators.extend(layout.service_targets());
    ScheduleSpec {
        kinds: vec![kind],
        nodes: 3,
        partitions: 2,
        main_ms: 120_000,
        clients: true,
        overlap: false,
        random: false,
        coordinators,
    }
}

/// Also shows that no released spec draws a later addition, which would panic.
#[test]
fn each_released_kind_draws_what_the_current_one_draws() {
    assert_eq!(FaultKind::every().count(), 43);
    for (seed, kind) in (0..).zip(FaultKind::every()) {
        let mut frozen = Schedule::generate(seed, &spec(kind)).unwrap();
        let mut current = crate::Schedule::generate(seed, &spec(kind).into()).unwrap();
        frozen.aim_at(&[Request::Produce, Request::EndTxn]);
        current.aim_at(&[Request::Produce, Request::EndTxn]);
        let shown = format!("{:?}", current.faults).replace(", topic: None", "");
        assert_eq!(format!("{:?}", frozen.faults), shown);
        assert_eq!(serde_json::json!(frozen), serde_json::json!(current));
        for (frozen, current) in frozen.faults.iter_mut().zip(&current.faults) {
            let target = current.action.target().cloned();
            assert_eq!(frozen.action.target().map(Into::into), target);
            assert_eq!(frozen.action.target_mut().map(|it| (&*it).into()), target);
        }
    }
}

/// It has later kinds to refuse once one is added.
#[test]
fn a_kind_converts_exactly_if_it_was_released() {
    for (at, kind) in crate::FaultKind::every().enumerate() {
        let is_released = at < FaultKind::every().count();
        assert_eq!(FaultKind::try_from(kind).is_ok(), is_released, "{kind}");
        assert_eq!(
            kind.name().parse::<FaultKind>().is_ok(),
            is_released,
            "{kind}"
        );
        let action = Action::try_from(kind.draw_action(1, 3, 2));
        assert_eq!(action.is_ok(), is_released, "{kind}");
    }
}

#[test]
fn an_impossible_spec_keeps_its_error() {
    let kind = FaultKind::Chase;
    let alone = ScheduleSpec {
        nodes: 1,
        ..spec(kind)
    };
    let error = Schedule::generate(1, &alone).unwrap_err();
    assert_eq!(error, SpecError::TooFewNodes { kind });
    assert!(
        error.to_string().starts_with("--nemesis chase needs"),
        "{error}"
    );
}

#[test]
fn the_frozen_command_line_reads_current_arguments() {
    let command = AgentCommand::Strand(PortsOf {
        tag: "f1".to_owned(),
        ports: vec![9092, 9093],
        peers: vec![std::net::Ipv4Addr::LOCALHOST],
    });
    let words = ["nemesis-agent".to_owned()].into_iter();
    let cli = Cli::try_parse_from(words.chain(command.arguments())).unwrap();
    assert_eq!(cli.order.command().ok(), Some(command));
}
