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
mod effects;
mod killed;
mod rows;
#[path = "../skipped/mod.rs"]
mod skipped;
mod stage;
mod wire;

use stage::Where;

#[test]
fn faults_take_effect_and_heal_in_docker() {
    stage::on(
        Where::Docker,
        "faults_take_effect_and_heal_in_docker",
        effects::every_fault,
    );
}

#[test]
fn faults_take_effect_and_heal_in_docker_through_published_ports() {
    let name = "faults_take_effect_and_heal_in_docker_through_published_ports";
    stage::on(Where::DockerPublished, name, effects::every_mechanism);
}

#[test]
fn faults_take_effect_and_heal_in_namespaces() {
    let name = "faults_take_effect_and_heal_in_namespaces";
    stage::on(Where::Namespaces, name, effects::every_fault);
}

#[test]
fn faults_take_effect_and_heal_in_namespaces_without_root() {
    let name = "faults_take_effect_and_heal_in_namespaces_without_root";
    stage::on(Where::NamespacesAsNobody, name, effects::every_mechanism);
}

#[test]
fn faults_take_effect_and_heal_between_plain_processes() {
    let name = "faults_take_effect_and_heal_between_plain_processes";
    stage::on(Where::Local, name, effects::every_fault);
}

#[test]
fn request_faults_take_effect_and_heal_between_plain_processes() {
    let name = "request_faults_take_effect_and_heal_between_plain_processes";
    stage::on(Where::Local, name, wire::every_fault_of_the_wire);
}

#[test]
fn clients_crash_and_return_as_zombies_beside_plain_processes() {
    let name = "clients_crash_and_return_as_zombies_beside_plain_processes";
    stage::on(Where::Local, name, clients::every_fault_of_clients);
}

#[test]
fn clients_crash_and_return_as_zombies_beside_containers() {
    let name = "clients_crash_and_return_as_zombies_beside_containers";
    stage::on(Where::Docker, name, clients::every_fault_of_clients);
}

#[test]
fn a_second_cluster_lives_beside_the_first_of_plain_processes() {
    let name = "a_second_cluster_lives_beside_the_first_of_plain_processes";
    stage::on(Where::Local, name, effects::two_clusters);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_from_a_plain_process() {
    let name = "the_data_of_a_stopped_broker_is_copied_from_a_plain_process";
    stage::on(Where::Local, name, effects::data_and_logs);
}

#[test]
fn killed_in_each_fault_between_plain_processes_leaves_nothing() {
    killed::in_local("killed_in_each_fault_between_plain_processes_leaves_nothing");
}

#[test]
fn killed_with_a_frozen_client_leaves_no_client() {
    killed::with_clients("killed_with_a_frozen_client_leaves_no_client");
}

#[test]
fn disks_fail_and_heal_in_docker() {
    let name = "disks_fail_and_heal_in_docker";
    stage::on(Where::Docker, name, effects::every_disk_fault);
}

#[test]
fn disks_fail_and_heal_in_namespaces() {
    let name = "disks_fail_and_heal_in_namespaces";
    stage::on(Where::Namespaces, name, effects::every_disk_fault);
}

#[test]
fn a_second_cluster_lives_beside_the_first_in_docker() {
    let name = "a_second_cluster_lives_beside_the_first_in_docker";
    stage::on(Where::Docker, name, effects::two_clusters);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_in_docker() {
    let name = "the_data_of_a_stopped_broker_is_copied_in_docker";
    stage::on(Where::Docker, name, effects::data_and_logs);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_in_namespaces() {
    let name = "the_data_of_a_stopped_broker_is_copied_in_namespaces";
    stage::on(Where::Namespaces, name, effects::data_and_logs);
}

#[test]
fn killed_in_each_fault_in_docker_leaves_nothing() {
    killed::in_docker("killed_in_each_fault_in_docker_leaves_nothing");
}

#[test]
fn killed_in_each_fault_in_namespaces_leaves_nothing() {
    killed::in_namespaces("killed_in_each_fault_in_namespaces_leaves_nothing");
}

#[test]
fn the_clock_of_apache_kafka_is_wrong_and_heals_and_killed_meanwhile_leaves_nothing() {
    let name = "the_clock_of_apache_kafka_is_wrong_and_heals_and_killed_meanwhile_leaves_nothing";
    clocks::in_apache_kafka(name);
}
