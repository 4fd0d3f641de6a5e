//! `harness image`, which builds the image that `--kubernetes` needs.

use std::path::{Path, PathBuf};

use clap::Args;
use harness_base::exit::Exit;
use harness_base::threads::block_on;
use harness_cluster::artifacts::{Executable, image, portable};
use harness_cluster::kubernetes::{DEFAULT_IMAGE, check_release};
use harness_cluster::runtime::docker;
use harness_hunt::Refusal;

#[derive(Debug, Args)]
pub struct ImageArgs {
    /// The image's name, such as registry.example.com/harness:1.
    #[arg(default_value = DEFAULT_IMAGE, value_parser = parse_name)]
    name: String,
    /// Write the image to this file, in the format of `docker save`, instead of loading it into
    /// Docker or Podman.
    #[arg(long, value_name = "FILE")]
    archive: Option<PathBuf>,
    /// The kubectl to put into the image [default: the one on the PATH].
    #[arg(long, value_name = "FILE")]
    kubectl: Option<PathBuf>,
}

/// An archive must name a tag.
fn parse_name(text: &str) -> Result<String, String> {
    let tagged = text.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let (repository, tag) = tagged.unwrap_or((text, "latest"));
    let is_word = |word: &str| {
        let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        word.starts_with(char::is_alphanumeric) && word.chars().all(is_allowed)
    };
    let is_valid = repository.split(['/', ':']).all(is_word)
        && !repository.contains(char::is_uppercase)
        && is_word(tag);
    match is_valid {
        true => Ok(format!("{repository}:{tag}")),
        false => Err("write [REGISTRY/]NAME[:TAG], with the name in lowercase".to_owned()),
    }
}

pub fn build(args: &ImageArgs) -> Result<Exit, Refusal> {
    let failed = |why: String| (Exit::Infrastructure, why);
    let kubectl = find_kubectl(args.kubectl.as_deref())?;
    if let Some(Err(why)) = kubectl
        .as_ref()
        .map(|kubectl| check_release(kubectl.path()))
    {
        warning!(PodTrouble, "{why}");
    }
    let harness = Executable::this().map_err(|error| failed(error.to_string()))?;
    if let Some(archive) = &args.archive {
        let programs = Vec::from_iter(kubectl.iter().chain([&harness]).map(Executable::path));
        let refused = checker_report::overwrite::refuse(archive, &programs);
        refused.map_err(|why| (Exit::Usage, why.to_string()))?;
    }
    let of_kubectl = kubectl.map(|kubectl| portable::files_of(&kubectl, "kubectl"));
    let mut files = of_kubectl.transpose().map_err(failed)?.unwrap_or_default();
    files.extend(portable::files_of(&harness, "harness").map_err(failed)?);
    let name = &args.name;
    let archive = image::archive(name, &files).map_err(|error| failed(error.to_string()))?;

    match &args.archive {
        Some(path) => {
            let shown = path.display();
            std::fs::write(path, archive)
                .map_err(|error| failed(format!("{shown} cannot be written: {error}")))?;
            to_stdout!("wrote the image {name} to {shown}");
        }
        None => {
            let loaded = block_on(docker::load_image(archive));
            let loaded = loaded.unwrap_or_else(|error| Err(error.to_string()));
            loaded.map_err(|why| failed(format!("{why}; --archive FILE needs no engine")))?;
            to_stdout!("built the image {name}");
        }
    }
    Ok(Exit::Valid)
}

fn find_kubectl(named: Option<&Path>) -> Result<Option<Executable>, Refusal> {
    if let Some(path) = named {
        let unusable = |error| {
            (
                Exit::Usage,
                format!("--kubectl {}: {error}", path.display()),
            )
        };
        return Executable::open(path).map(Some).map_err(unusable);
    }
    let directories = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&directories).find_map(|directory| {
        let path = directory.join("kubectl").canonicalize().ok()?;
        // Snap and version managers put a link to their own program there.
        let is_kubectl = path.file_name()?.to_string_lossy().starts_with("kubectl");
        Executable::open(&path).ok().filter(|_| is_kubectl)
    });
    if found.is_none() {
        warning!(
            PodTrouble,
            "the PATH has no kubectl that can be copied, so this image cannot test a \
             cluster that only pods can reach; name one with --kubectl FILE"
        );
    }
    Ok(found)
}
