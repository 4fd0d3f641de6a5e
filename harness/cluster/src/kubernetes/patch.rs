//! Merges the file of `--pod-patch` into a pod of the harness.

use std::path::Path;

use harness_base::source;
use serde_json::Value as Json;

use super::Kubectl;

impl Kubectl {
    /// The pod must have `metadata` and a `spec`.
    pub async fn patched_pod(&self, pod: Json, patch: Option<&Path>) -> Result<Json, String> {
        let Some(path) = patch else {
            return Ok(pod);
        };
        let patched = self.merge(&pod, path).await;
        patched.map_err(|why| format!("--pod-patch {}: {why}", path.display()))
    }

    async fn merge(&self, pod: &Json, path: &Path) -> Result<Json, String> {
        // kubectl reads neither a byte order mark nor a pipe of this process.
        let copy = tempfile::NamedTempFile::new().and_then(|copy| {
            std::fs::write(&copy, source::read(path)?)?;
            Ok(copy)
        });
        let copy = copy.map_err(|error| error.to_string())?;
        let file = format!("--patch-file={}", copy.path().display());
        let arguments = ["patch", "--local", "--filename=-", "--output=json", &file];
        let output = self
            .run_with_input(&arguments, pod.to_string().as_bytes())
            .await?;
        let patched: Json = serde_json::from_slice(&output).map_err(|error| error.to_string())?;
        let mut keys = patched
            .as_object()
            .into_iter()
            .flat_map(|object| object.keys());
        let is_pod = keys.all(|key| pod.get(key).is_some())
            && patched["metadata"].is_object()
            && (patched["metadata"].get("labels")).is_none_or(Json::is_object);
        match is_pod {
            true => Ok(patched),
            false => Err("write a part of a Pod, under `spec` or `metadata`".to_owned()),
        }
    }
}
