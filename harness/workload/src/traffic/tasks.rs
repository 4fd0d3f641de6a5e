//! One task for each of the harness's own clients in the main phase. If clients can be killed and
//! frozen, each replacement does the same work, while its predecessor may still be running.

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use nemesis_core::Client;
use tokio::task::JoinHandle;

use super::Clients;

/// Spawns a client, which works until the clients are stopped. The task ends when all occupants of
/// its slot have.
pub(crate) fn spawn<Work: Future<Output = ()> + Send + 'static>(
    clients: &Clients,
    client: Client,
    work: impl Fn(Clients) -> Work + Send + 'static,
) -> JoinHandle<()> {
    let clients = clients.named(client);
    let Some(mut occupants) = clients.task_slots().map(|slots| slots.open(client)) else {
        return tokio::spawn(work(clients));
    };
    tokio::spawn(async move {
        let mut working = FuturesUnordered::new();
        loop {
            let occupant = occupants.borrow_and_update().clone();
            let own_work = work(clients.of_task(&occupant));
            working.push(occupant.run(own_work));
            tokio::select! {
                biased;
                Ok(()) = occupants.changed() => {}
                () = async { while working.next().await.is_some() {} } => return,
            }
        }
    })
}
