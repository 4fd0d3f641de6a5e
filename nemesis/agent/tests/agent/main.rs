//! Tests the agent's rules, delays and namespaces against a real kernel, in private network
//! namespaces. They need no privileges, and are ignored if user namespaces are forbidden.

mod delays;
mod disks;
mod entering;
mod lab;
mod rules;

use lab::inside;
use test_needs::needs;

#[needs(namespaces)]
#[test]
fn a_cut_is_one_way() {
    inside("a_cut_is_one_way", rules::a_cut_is_one_way);
}

#[needs(namespaces)]
#[test]
fn ports_are_spared_or_hit_alone() {
    inside(
        "ports_are_spared_or_hit_alone",
        rules::ports_are_spared_or_hit_alone,
    );
}

#[needs(namespaces)]
#[test]
fn orders_can_be_repeated_and_healed_one_by_one() {
    let name = "orders_can_be_repeated_and_healed_one_by_one";
    inside(name, rules::orders_can_be_repeated_and_healed_one_by_one);
}

#[needs(namespaces)]
#[test]
fn a_delay_holds_established_connections_too() {
    let name = "a_delay_holds_established_connections_too";
    inside(name, delays::a_delay_holds_established_connections_too);
}

#[needs(namespaces)]
#[test]
fn healing_lets_go_what_is_held_and_loses_nothing() {
    let name = "healing_lets_go_what_is_held_and_loses_nothing";
    inside(name, delays::healing_lets_go_what_is_held_and_loses_nothing);
}

#[needs(namespaces)]
#[test]
fn a_dead_agent_is_no_partition() {
    inside(
        "a_dead_agent_is_no_partition",
        delays::a_dead_agent_is_no_partition,
    );
}

#[needs(namespaces)]
#[test]
fn a_delay_without_a_holder_is_refused() {
    let name = "a_delay_without_a_holder_is_refused";
    inside(name, delays::a_delay_without_a_holder_is_refused);
}

#[needs(namespaces, fuse)]
#[test]
fn a_power_loss_takes_what_was_not_synced() {
    let name = "a_power_loss_takes_what_was_not_synced";
    inside(name, disks::a_power_loss_takes_what_was_not_synced);
}

#[needs(namespaces, fuse)]
#[test]
fn files_on_a_disk_of_ours_are_files() {
    inside("files_on_a_disk_of_ours_are_files", disks::files_are_files);
}

#[needs(namespaces, fuse)]
#[test]
fn a_disk_fills_up_fails_and_slows_down() {
    let name = "a_disk_fills_up_fails_and_slows_down";
    inside(name, disks::a_disk_fills_up_fails_and_slows_down);
}

#[needs(namespaces, fuse)]
#[test]
fn a_synchronous_write_counts_as_a_sync() {
    let name = "a_synchronous_write_counts_as_a_sync";
    inside(name, disks::a_synchronous_write_counts_as_a_sync);
}

#[needs(namespaces, fuse)]
#[test]
fn preallocated_space_can_be_written_on_a_full_disk() {
    let name = "preallocated_space_can_be_written_on_a_full_disk";
    inside(
        name,
        disks::preallocated_space_can_be_written_on_a_full_disk,
    );
}

#[needs(namespaces, fuse)]
#[test]
fn sync_and_syncfs_reach_only_the_callers_own_disk() {
    let name = "sync_and_syncfs_reach_only_the_callers_own_disk";
    inside(name, disks::sync_and_syncfs_reach_only_the_callers_own_disk);
}

#[needs(namespaces, fuse)]
#[test]
fn syncfs_covers_mapped_pages() {
    inside(
        "syncfs_covers_mapped_pages",
        disks::syncfs_covers_mapped_pages,
    );
}

#[needs(namespaces, fuse)]
#[test]
fn a_refused_call_is_reported() {
    let name = "a_refused_call_is_reported";
    inside(name, disks::a_refused_call_is_reported);
}

#[needs(namespaces, fuse)]
#[test]
fn a_truncation_keeps_the_length_of_a_synchronous_write() {
    let name = "a_truncation_keeps_the_length_of_a_synchronous_write";
    inside(
        name,
        disks::a_truncation_keeps_the_length_of_a_synchronous_write,
    );
}

#[needs(namespaces, fuse)]
#[test]
fn a_sector_shows_no_cut_without_the_writes_before_it() {
    let name = "a_sector_shows_no_cut_without_the_writes_before_it";
    inside(
        name,
        disks::a_sector_shows_no_cut_without_the_writes_before_it,
    );
}

#[needs(namespaces)]
#[test]
fn entering_keeps_exit_codes_and_passes_signals_on() {
    entering::keeps_exit_codes_and_passes_signals_on();
}

#[needs(namespaces)]
#[test]
fn whoever_enters_takes_everybody_along_when_killed() {
    entering::takes_everybody_along_when_killed();
}
