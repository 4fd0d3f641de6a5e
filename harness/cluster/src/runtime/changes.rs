//! Upgrades, and the broker that is added and decommissioned, on a target file's cluster.

use super::host::Host;
use harness_base::interrupt;
use nemesis_core::{ClusterChange, ClusterError, NodeId};

use super::layout::Layout;
use super::{Runtime, data, refused, startup};
use crate::target_file::{Launch, Task};

/// See [`nemesis_core::Cluster::change`].
pub(super) async fn change(
    host: &(impl Host + Runtime),
    layout: &Layout,
    change: ClusterChange,
) -> Result<(), ClusterError> {
    let first = host.nodes()[0];
    let lacking = || refused(change.name(), first, "this run has no target file with it");
    match change {
        _ if layout.target.is_none() => Err(lacking()),
        ClusterChange::Upgrade(node) | ClusterChange::Downgrade(node) => {
            layout.set_upgraded(node, change == ClusterChange::Upgrade(node));
            host.recreate(node).await
        }
        ClusterChange::FinishUpgrade => run(host, layout, first, Task::FinishUpgrade).await,
        ClusterChange::AddBroker => {
            let node = layout.added().ok_or_else(lacking)?;
            // It joins with the release of the others.
            layout.set_upgraded(node, layout.is_upgraded(first));
            host.recreate(node).await?;
            host.start(node).await?;
            // A broker that is joining must be up before it can be decommissioned.
            let wait = layout.limits.start().wait(&|| false);
            let listening =
                startup::until_listening(host, node, layout.ports().client, &wait).await;
            listening.map_err(|error| refused(change.name(), node, error))?;
            // The command moves replicas, and the broker may have taken long to start.
            if interrupt::is_interrupted() {
                return Ok(());
            }
            run(host, layout, node, Task::Add).await
        }
        ClusterChange::DecommissionBroker => {
            let node = layout.added().ok_or_else(lacking)?;
            run(host, layout, node, Task::Decommission).await?;
            // The cluster has said that it no longer needs this broker.
            host.kill(node).await?;
            host.replace_disk(node).await.map(drop)
        }
        _ => Err(lacking()),
    }
}

/// See [`nemesis_core::Cluster::running_release`]. A node runs what the harness has launched. Its
/// `image` is named by id, because one image may have several names.
pub(super) fn release_of(image: Option<&str>, launch: &Launch) -> String {
    let program = (image, &launch.entrypoint, &launch.command);
    format!("{program:?} {:?} {:?}", launch.env, launch.files)
}

async fn run(
    host: &impl Host,
    layout: &Layout,
    node: NodeId,
    task: Task,
) -> Result<(), ClusterError> {
    let limit = layout.limits.start();
    let how = match host.run_task(node, task, limit.time()).await? {
        Some(0) => return Ok(()),
        Some(code) => format!("it exited with code {code}"),
        None => format!("it ran for more than {limit}"),
    };
    let what = format!("the target file's `{}`", task.key());
    // If `decommission` then fails too, only its error reaches the verdict.
    notice!("{what} failed: {how}");
    let log = data::report_log(&layout.log_file(node));
    Err(refused(what, node, format!("{how}; {log}")))
}
