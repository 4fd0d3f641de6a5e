//! One thread for each client of the main phase that runs in a [`crate::clients::subprocess`]. Each
//! new occupant of its slot does the same work on a new thread, while a paused predecessor may
//! still be running.

use std::io;
use std::thread::{Builder, JoinHandle, scope};

use nemesis_core::Client;

use super::Clients;

/// Spawns a client, which works until the clients are stopped. The thread ends when all occupants
/// of its slot have.
pub fn spawn(
    clients: &Clients,
    client: Client,
    work: impl Fn(&Clients) + Send + Sync + 'static,
) -> io::Result<JoinHandle<()>> {
    let thread = Builder::new().name(client.to_string());
    let clients = clients.named(client);
    let exposed = clients.slots.as_ref().map(|slots| slots.open(client));
    let slot = exposed.unwrap_or_default();
    if let Some(client) = &clients.library_client {
        slot.reserve_for(client.clone());
    }
    thread.spawn(move || {
        scope(|scope| {
            while let Some(occupant) = slot.next_occupant() {
                let (mine, work) = (clients.of(&occupant), &work);
                let thread = Builder::new().name(client.to_string());
                let begun = thread.spawn_scoped(scope, move || {
                    work(&mine);
                    drop(occupant);
                });
                if let Err(error) = begun {
                    // Dropping the occupant has closed the slot, so the nemesis finds no target.
                    tracing::error!("cannot start a thread for {client}: {error}");
                }
            }
        });
    })
}
