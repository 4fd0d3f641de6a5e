//! Tests that every fault takes effect and heals on every runtime, by measurement, and that nothing
//! is left when the harness is killed during it.
//!
//! Nodes run the agent's `echo` instead of a broker, because the subjects are networks, processes
//! and cleanup. Request faults and client faults use real brokers.
//!
//! A test that lacks Docker, namespaces or FUSE is skipped, or fails with `REQUIRE_DOCKER=1`,
//! `REQUIRE_NAMESPACES=1` or `REQUIRE_FUSE=1`. Plain processes need only Linux.
//!
//! The tests with published ports, without root, and with a killed harness try a sample of the
//! faults; `ALL_FAULTS=1` tries all. Apache Kafka's clocks need `REQUIRE_KAFKA=1`.

mod clients;
mod clocks;
mod compose;
mod effects;
mod foreign;
mod killed;
mod on_brokers;
#[path = "../project/mod.rs"]
mod project;
mod rows;
#[path = "../skipped/mod.rs"]
mod skipped;
mod stage;
mod target;
#[path = "../target_file/mod.rs"]
mod target_file;
mod wire;

use stage::Where::{Docker, DockerPublished, Local, Namespaces, NamespacesAsNobody};
use stage::on;

/// Declares tests. Each call gets its test's name as a last argument, to re-execute that test.
macro_rules! tests {
    ($($test:ident: $($run:ident)::+($($argument:expr),*);)*) => {$(
        #[test]
        fn $test() {
            $($run)::+($($argument,)* stringify!($test));
        }
    )*};
}

tests! {
    faults_take_effect_and_heal_in_docker: on(Docker, effects::every_fault);
    faults_take_effect_and_heal_in_docker_through_published_ports:
        on(DockerPublished, effects::every_mechanism);
    faults_take_effect_and_heal_in_namespaces: on(Namespaces, effects::every_fault);
    faults_take_effect_and_heal_in_namespaces_without_root:
        on(NamespacesAsNobody, effects::every_mechanism);
    faults_take_effect_and_heal_between_plain_processes: on(Local, effects::every_fault);
    request_faults_take_effect_and_heal_between_plain_processes:
        on(Local, wire::every_fault_of_the_wire);
    requests_between_plain_processes_fail_and_heal: on(Local, wire::between_brokers);
    requests_between_namespaces_fail_and_heal: on(Namespaces, wire::between_brokers);
    requests_between_containers_fail_and_heal: on(Docker, wire::between_brokers);
    clients_crash_and_return_as_zombies_beside_plain_processes:
        on(Local, clients::every_fault_of_clients);
    clients_crash_and_return_as_zombies_beside_containers:
        on(Docker, clients::every_fault_of_clients);
    a_second_cluster_lives_beside_the_first_of_plain_processes: on(Local, effects::two_clusters);
    the_data_of_a_stopped_broker_is_copied_from_a_plain_process: on(Local, effects::data_and_logs);
    killed_in_each_fault_between_plain_processes_leaves_nothing: killed::in_local();
    killed_with_a_frozen_client_leaves_no_client: killed::with_clients();
    faults_fit_one_port_and_a_service_in_namespaces:
        on(Namespaces, foreign::one_port_and_a_service);
    faults_take_effect_and_heal_in_a_compose_project: on(Docker, compose::running_containers);
    disks_fail_and_heal_in_a_copy_of_a_compose_project: on(Docker, compose::disks_of_a_copy);
    faults_take_effect_and_heal_on_a_target_in_docker: on(Docker, target::every_fault_on_a_target);
    faults_take_effect_and_heal_on_a_target_in_namespaces:
        on(Namespaces, target::every_fault_on_a_target);
    disks_fail_and_heal_in_docker: on(Docker, effects::every_disk_fault);
    disks_fail_and_heal_in_namespaces: on(Namespaces, effects::every_disk_fault);
    a_second_cluster_lives_beside_the_first_in_docker: on(Docker, effects::two_clusters);
    the_data_of_a_stopped_broker_is_copied_in_docker: on(Docker, effects::data_and_logs);
    the_data_of_a_stopped_broker_is_copied_in_namespaces: on(Namespaces, effects::data_and_logs);
    killed_in_each_fault_in_docker_leaves_nothing: killed::in_docker();
    killed_in_each_fault_in_namespaces_leaves_nothing: killed::in_namespaces();
    the_clock_of_apache_kafka_is_wrong_and_heals_and_killed_meanwhile_leaves_nothing:
        clocks::in_apache_kafka();
}
