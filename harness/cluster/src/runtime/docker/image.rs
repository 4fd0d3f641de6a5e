//! Builds images from an in-memory archive of a Dockerfile, a binary and its shared libraries.
//!
//! The tag is a checksum of the contents, so an existing image is never rebuilt. If the broker is
//! the harness itself, the broker and the agent share one image.

use std::collections::HashMap;
use std::io::Write as _;
use std::path::Path;

use bollard::Docker;
use bollard::query_parameters::{
    BuildImageOptionsBuilder, ImportImageOptions, ListImagesOptionsBuilder, RemoveImageOptions,
};
use bytes::Bytes;
use futures_util::StreamExt;
use tar::EntryType;

use super::engine;
use crate::artifacts::image::Archive;
use crate::artifacts::{Artifacts, Executable, libraries};
use crate::runtime::RuntimeError;
use crate::runtime::in_image::ImageDefaults;

/// Marks our images, so that old ones can be found.
const LABEL: &str = "harness.image";
const REPOSITORY: &str = "harness-node";
/// Older images are removed when a new one is built.
const OLD_SECONDS: i64 = 24 * 3600;

/// The repository's Dockerfile, so that a manual build gives the same image.
const DOCKERFILE: &str = include_str!("../../../../../Dockerfile");
/// The binary's path in our images.
pub const PROGRAM: &str = "/broker";
const LIBRARIES: &str = "libraries";
const LOADER: &str = "loader";

#[derive(Clone, Debug)]
pub struct Images {
    pub broker: String,
    pub agent: String,
}

#[derive(Debug, PartialEq, Eq)]
struct Recipe {
    dockerfile: String,
    files: Vec<(String, Bytes)>,
}

/// Builds only the agent's image, for a cluster whose target file names the others.
pub async fn of_agent(docker: &Docker, artifacts: &Artifacts) -> Result<Images, RuntimeError> {
    let agent = built(docker, &recipe(&artifacts.agent)?).await?;
    let broker = agent.clone();
    Ok(Images { broker, agent })
}

/// Builds the images that do not exist yet.
pub async fn prepare(docker: &Docker, artifacts: &Artifacts) -> Result<Images, RuntimeError> {
    let broker = built(docker, &recipe(&artifacts.broker)?).await?;
    let agent = if artifacts.agent.is_file_of(&artifacts.broker) {
        broker.clone()
    } else {
        built(docker, &recipe(&artifacts.agent)?).await?
    };
    Ok(Images { broker, agent })
}

/// Loads an archive in the format of `docker save` into the engine.
pub async fn load_image(archive: Vec<u8>) -> Result<(), String> {
    let docker = engine::connect().await?;
    let body = bollard::body_full(archive.into());
    let mut steps = docker.import_image(ImportImageOptions::default(), body, None);
    while let Some(step) = steps.next().await {
        step.map_err(|error| engine::message(&error))?;
    }
    Ok(())
}

/// Writes an image into such an archive.
pub async fn save_image(image: &str, archive: &Path) -> Result<(), String> {
    let docker = engine::connect().await?;
    let unwritable = |error| format!("{} cannot be written: {error}", archive.display());
    let mut file = std::fs::File::create(archive).map_err(unwritable)?;
    let mut chunks = docker.export_image(image);
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| engine::message(&error))?;
        file.write_all(&chunk).map_err(unwritable)?;
    }
    Ok(())
}

/// How an image is started; `None` unless this machine has an engine with that image.
pub async fn image_defaults(image: &str) -> Option<ImageDefaults> {
    let docker = engine::connect().await.ok()?;
    let config = docker.inspect_image(image).await.ok()?.config?;
    Some(ImageDefaults {
        entrypoint: config.entrypoint.unwrap_or_default(),
        command: config.cmd.unwrap_or_default(),
        directory: config.working_dir.unwrap_or_default().into(),
    })
}

fn recipe(program: &Executable) -> Result<Recipe, RuntimeError> {
    let read = |path: &Path| {
        let reading = format!("reading {}", path.display());
        std::fs::read(path)
            .map(Bytes::from)
            .map_err(RuntimeError::at(reading))
    };
    let path = program.path();
    let reading = format!("reading {}", path.display());
    let content = program.mapped().map_err(RuntimeError::at(reading))?;
    let packing = format!("packing {} for a container", path.display());
    let needed = libraries::of(path, &content).map_err(RuntimeError::at(packing))?;
    let mut dockerfile = DOCKERFILE.to_owned();
    let mut files = vec![("broker".to_owned(), content)];
    if let Some(loader) = needed.loader {
        let location = loader.display();
        dockerfile.push_str(&format!(
            "COPY {LOADER} {location}\nCOPY {LIBRARIES} /{LIBRARIES}\n\
             ENV LD_LIBRARY_PATH=/{LIBRARIES}\n"
        ));
        files.push((LOADER.to_owned(), read(&loader)?));
        for (name, location) in needed.files {
            files.push((format!("{LIBRARIES}/{name}"), read(&location)?));
        }
    }
    let words = serde_json::json!(program.words(PROGRAM));
    dockerfile.push_str(&format!("ENTRYPOINT {words}\n"));
    Ok(Recipe { dockerfile, files })
}

impl Recipe {
    /// A name derived from the contents.
    fn name(&self) -> String {
        let mut sum = crc32c::crc32c(self.dockerfile.as_bytes());
        let mut length = 0;
        for (name, content) in &self.files {
            sum = crc32c::crc32c_append(sum, name.as_bytes());
            sum = crc32c::crc32c_append(sum, content);
            length += content.len();
        }
        format!("{REPOSITORY}:{sum:08x}-{length}")
    }
}

/// Returns the image's name, after building it if necessary.
async fn built(docker: &Docker, recipe: &Recipe) -> Result<String, RuntimeError> {
    // Two builds of one image would each copy the binary several times.
    static BUILDING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _building = BUILDING.lock().await;
    let name = recipe.name();
    if docker.inspect_image(&name).await.is_ok() {
        return Ok(name);
    }
    notice!("building the container image {name}; later runs of this build will reuse it");
    let archive = archive(recipe).map_err(RuntimeError::at("packing an image"))?;
    let labels = HashMap::from([(LABEL, REPOSITORY)]);
    let options = BuildImageOptionsBuilder::default()
        .dockerfile("Dockerfile")
        .t(&name)
        .rm(true)
        .forcerm(true)
        .labels(&labels)
        .build();
    let body = bollard::body_full(archive.into());
    let mut output = docker.build_image(options, None, Some(body));
    let mut printed = String::new();
    let failed = |why: String| RuntimeError::failed(format!("building the image {name}"), why);
    while let Some(step) = output.next().await {
        let step = step.map_err(|error| failed(engine::message(&error)))?;
        if let Some(detail) = step.error_detail {
            let why = detail.message.unwrap_or_default();
            return Err(failed(format!("{why}; before that:\n{printed}")));
        }
        printed.extend(step.stream);
    }
    // The stream may have ended early without an error.
    let exists = docker.inspect_image(&name).await;
    exists.map_err(|error| failed(engine::message(&error)))?;
    remove_old(docker, &name).await;
    Ok(name)
}

/// Owner, times and order are fixed, so that the engine's layer cache hits.
fn archive(recipe: &Recipe) -> std::io::Result<Vec<u8>> {
    let mut archive = Archive::new();
    let dockerfile = recipe.dockerfile.as_bytes();
    archive.add("Dockerfile", EntryType::Regular, 0o644, dockerfile)?;
    archive.add("data", EntryType::Directory, 0o755, &[])?;
    archive.add(LIBRARIES, EntryType::Directory, 0o755, &[])?;
    for (name, content) in &recipe.files {
        archive.add_file(name, content)?;
    }
    archive.0.into_inner()
}

/// Best effort: images that are in use or already removed are ignored.
async fn remove_old(docker: &Docker, keep: &str) {
    let filters = HashMap::from([("label", vec![LABEL])]);
    let options = ListImagesOptionsBuilder::default()
        .filters(&filters)
        .build();
    let images = docker.list_images(Some(options)).await.unwrap_or_default();
    let now = nemesis_core::journal::unix_ms() as i64 / 1_000;
    for image in images {
        let old = now - image.created > OLD_SECONDS;
        if old && !image.repo_tags.iter().any(|tag| tag == keep) {
            let options = None::<RemoveImageOptions>;
            let _ = docker.remove_image(&image.id, options, None).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::artifacts::Role;

    #[test]
    fn the_same_program_makes_the_same_image() {
        let recipe = |content: &[u8]| Recipe {
            dockerfile: DOCKERFILE.to_owned(),
            files: vec![("broker".to_owned(), content.to_vec().into())],
        };
        let first = recipe(b"elf");
        assert_eq!(first.name(), recipe(b"elf").name());
        assert_ne!(first.name(), recipe(b"fle").name());
        let packed = archive(&first).unwrap();
        assert_eq!(packed, archive(&recipe(b"elf")).unwrap());
        let mut read = tar::Archive::new(packed.as_slice());
        let entries = read.entries().unwrap();
        let paths = entries.map(|e| e.unwrap().path().unwrap().display().to_string());
        let expected = ["Dockerfile", "data", LIBRARIES, "broker"];
        assert_eq!(paths.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_program_takes_its_libraries_with_it() {
        let this = Executable::this().unwrap().playing(Role::Agent);
        let recipe = recipe(&this).unwrap();
        let last = recipe.dockerfile.lines().last();
        assert_eq!(last, Some(r#"ENTRYPOINT ["/broker","agent"]"#));
        let libc = recipe.files.iter().any(|(name, _)| name.contains("/libc."));
        assert_eq!(libc, recipe.dockerfile.contains("LD_LIBRARY_PATH"));
    }

    #[test]
    fn the_dockerfile_needs_no_shell() {
        for line in DOCKERFILE.lines().filter(|line| !line.starts_with('#')) {
            assert!(!line.starts_with("RUN"), "{line}");
            if line.starts_with("ENTRYPOINT") || line.starts_with("CMD") {
                assert!(line.contains('['), "exec form only: {line}");
            }
        }
    }
}
