//! Every fault on every runtime: it bites and it heals, by measurement; and when the process that
//! holds it is killed, nothing of it is left.
//!
//! The cluster's nodes run the agent's `echo` in place of a broker: what is tested is networks,
//! processes and cleaning up. Faults of the wire and of clients have real brokers.
//!
//! Docker tests probe for the engine, skip aloud without one, and fail where `REQUIRE_DOCKER=1`;
//! tests of namespaces skip aloud where the kernel forbids them. Plain processes need nothing but
//! Linux.
//!
//! Through published ports, without root, and with a harness that is killed, a sample of the faults
//! is tried; `ALL_FAULTS=1` tries all. The clocks of Apache Kafka need `REQUIRE_KAFKA=1`.

mod bites;
mod clients;
mod clocks;
mod killed;
mod rows;
#[path = "../skipped/mod.rs"]
mod skipped;
mod stage;
mod wire;

use stage::Where;

#[test]
fn bites_and_heals_in_docker() {
    stage::on(
        Where::Docker,
        "bites_and_heals_in_docker",
        bites::every_fault,
    );
}

#[test]
fn bites_and_heals_in_docker_through_published_ports() {
    let name = "bites_and_heals_in_docker_through_published_ports";
    stage::on(Where::DockerPublished, name, bites::every_mechanism);
}

#[test]
fn bites_and_heals_in_namespaces() {
    let name = "bites_and_heals_in_namespaces";
    stage::on(Where::Namespaces, name, bites::every_fault);
}

#[test]
fn bites_and_heals_in_namespaces_without_root() {
    let name = "bites_and_heals_in_namespaces_without_root";
    stage::on(Where::NamespacesAsNobody, name, bites::every_mechanism);
}

#[test]
fn bites_and_heals_between_plain_processes() {
    let name = "bites_and_heals_between_plain_processes";
    stage::on(Where::Local, name, bites::every_fault);
}

#[test]
fn the_wire_is_hurt_and_heals_between_plain_processes() {
    let name = "the_wire_is_hurt_and_heals_between_plain_processes";
    stage::on(Where::Local, name, wire::every_fault_of_the_wire);
}

#[test]
fn clients_crash_and_come_back_from_the_dead_beside_plain_processes() {
    let name = "clients_crash_and_come_back_from_the_dead_beside_plain_processes";
    stage::on(Where::Local, name, clients::every_fault_of_clients);
}

#[test]
fn clients_crash_and_come_back_from_the_dead_beside_containers() {
    let name = "clients_crash_and_come_back_from_the_dead_beside_containers";
    stage::on(Where::Docker, name, clients::every_fault_of_clients);
}

#[test]
fn a_second_cluster_lives_beside_the_first_of_plain_processes() {
    let name = "a_second_cluster_lives_beside_the_first_of_plain_processes";
    stage::on(Where::Local, name, bites::two_clusters);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_from_a_plain_process() {
    let name = "the_data_of_a_stopped_broker_is_copied_from_a_plain_process";
    stage::on(Where::Local, name, bites::data_and_logs);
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
    stage::on(Where::Docker, name, bites::every_disk_fault);
}

#[test]
fn disks_fail_and_heal_in_namespaces() {
    let name = "disks_fail_and_heal_in_namespaces";
    stage::on(Where::Namespaces, name, bites::every_disk_fault);
}

#[test]
fn a_second_cluster_lives_beside_the_first_in_docker() {
    let name = "a_second_cluster_lives_beside_the_first_in_docker";
    stage::on(Where::Docker, name, bites::two_clusters);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_in_docker() {
    let name = "the_data_of_a_stopped_broker_is_copied_in_docker";
    stage::on(Where::Docker, name, bites::data_and_logs);
}

#[test]
fn the_data_of_a_stopped_broker_is_copied_in_namespaces() {
    let name = "the_data_of_a_stopped_broker_is_copied_in_namespaces";
    stage::on(Where::Namespaces, name, bites::data_and_logs);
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
