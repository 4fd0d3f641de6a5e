//! Inspects a container, which is how its secrets become known.

use bollard::Docker;
use bollard::models::ContainerInspectResponse;
use harness_base::secrets;

use super::engine;

/// Describes an error about this container.
pub fn failed(name: &str) -> impl Fn(bollard::errors::Error) -> String {
    move |error| format!("container {name}: {}", engine::message(&error))
}

/// Also registers the secrets in the container's environment and command.
pub async fn inspect(docker: &Docker, name: &str) -> Result<ContainerInspectResponse, String> {
    let found = engine::retry_unparsable(|| docker.inspect_container(name, None)).await;
    let found = found.map_err(failed(name))?;
    let variables = found.config.iter().filter_map(|config| config.env.as_ref());
    for (name, value) in variables.flatten().filter_map(|pair| pair.split_once('=')) {
        secrets::remember_variable(name, value);
    }
    secrets::remember_words(found.args.as_deref().unwrap_or_default());
    Ok(found)
}
