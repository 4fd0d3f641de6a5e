//! The threads of the main phase's clients: one each. Where clients can be killed and frozen
//! ([`crate::clients::apart`]), each place is held by one after the other: whoever comes next does
//! the same work, beside a predecessor who has not ended yet.

use std::io;
use std::thread::{Builder, JoinHandle, scope};

use nemesis::Client;

use super::Clients;

/// Starts a client, which works until the clients are stopped. The thread ends when everybody who
/// had its place has.
///
/// # Errors
/// Where the operating system gives no thread.
pub fn spawn(
    clients: &Clients,
    client: Client,
    work: impl Fn(&Clients) + Send + Sync + 'static,
) -> io::Result<JoinHandle<()>> {
    let thread = Builder::new().name(client.to_string());
    let clients = clients.named(client);
    let Some(place) = clients.places.as_ref().map(|places| places.open(client)) else {
        return thread.spawn(move || work(&clients));
    };
    thread.spawn(move || {
        scope(|scope| {
            while let Some(tenant) = place.next_tenant() {
                let (mine, work) = (clients.of(&tenant), &work);
                let thread = Builder::new().name(client.to_string());
                let begun = thread.spawn_scoped(scope, move || {
                    work(&mine);
                    drop(tenant);
                });
                if let Err(error) = begun {
                    // The place is closed with its tenant: the nemesis finds nobody there.
                    tracing::error!("{client} has no thread: {error}");
                }
            }
        });
    })
}
