//! Turns the user's command into one for a pod, and gathers the files and variables that it reads.

use std::path::{Path, PathBuf};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use harness_base::exit::Exit;
use harness_base::flag::Settings;
use harness_base::invocation::{PROGRAM_NAME_VARIABLE, program_name};
use harness_base::java_properties;
use harness_hunt::Refusal;
use harness_kafka::secure::concealed;
use harness_options::flags;
use harness_options::settings::{Origin, Origins, Setting};
use user_file::lossy_text_of;

use super::protocol::{CommandLine, INPUTS};
use super::relocation::Relocation;

const LARGEST_FILE_MIB: u64 = 16;

#[derive(Default)]
pub struct Inputs {
    pub line: CommandLine,
    pub relocation: Relocation,
}

impl Inputs {
    /// The command `name` with all its settings, except `--out` and the flags that `is_left_out`.
    pub(crate) fn of_command(
        name: &str,
        origins: &Origins,
        is_left_out: impl Fn(&str) -> bool,
    ) -> Result<Self, Refusal> {
        let mut inputs = Self::default();
        inputs.line.arguments.push(name.to_owned());
        // A command refuses some typed flags that it merely warns of in a file.
        let mut stored = toml::Table::new();
        for (flag, setting) in &origins.taken {
            let is_the_users = setting.origin == Origin::Flag || setting.origin.is_stored();
            if !is_the_users || flag == flags::OUT.name || is_left_out(flag) {
                continue;
            }
            let mut in_pod = setting.clone();
            for value in &mut in_pod.values {
                *value = inputs.value_in_pod(flag, value)?;
            }
            // The path of a copy must also override the one in a schedule's own settings.
            if setting.origin.is_stored() && in_pod == *setting {
                stored.insert(flag.clone(), as_toml(setting));
            } else if setting.is_turned_off() {
                inputs.line.arguments.push(format!("--{flag}=false"));
            } else {
                inputs.line.arguments.extend(in_pod.words(flag));
            }
        }
        inputs.add_file("harness.toml", stored.to_string().as_bytes());
        inputs.add_variables(|name| name.starts_with(concealed::VARIABLES));
        let variables = &mut inputs.line.variables;
        variables.insert(PROGRAM_NAME_VARIABLE.to_owned(), program_name());
        Ok(inputs)
    }

    pub(crate) fn add_variables(&mut self, is_wanted: impl Fn(&str) -> bool) {
        for (name, value) in std::env::vars_os() {
            if let (Ok(name), Ok(value)) = (name.into_string(), value.into_string())
                && is_wanted(&name)
            {
                self.line.variables.insert(name, value);
            }
        }
    }

    /// Returns the file's path in the pod.
    pub fn add_file(&mut self, name: &str, content: &[u8]) -> String {
        let path = format!("{INPUTS}/{name}");
        let encoded = BASE64_STANDARD.encode(content);
        self.line.files.insert(PathBuf::from(&path), encoded);
        path
    }

    /// The value of a flag in the pod. If it names a file, that is copied.
    pub(crate) fn value_in_pod(&mut self, flag: &str, value: &str) -> Result<String, Refusal> {
        let path = Path::new(value);
        match flag {
            "target" if ["broker", "kafka"].contains(&value) => Ok(value.to_owned()),
            "baseline" if path.is_dir() => self.copy(&path.join("verdict.json")),
            "target" | "accepted" | "baseline" | "schedule" | "broker-config-file"
            | "pod-patch" => self.copy(path),
            "client-config-file" => self.copy_client_settings(path),
            _ => Ok(value.to_owned()),
        }
    }

    fn copy(&mut self, path: &Path) -> Result<String, Refusal> {
        Ok(self.add_copy(path, &read(path)?))
    }

    fn add_copy(&mut self, path: &Path, content: &[u8]) -> String {
        // A target is named after its file.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_special = |letter: char| !letter.is_ascii_alphanumeric() && !"._".contains(letter);
        let name = format!(
            "{}/{}",
            self.line.files.len(),
            name.replace(is_special, "-")
        );
        let in_pod = self.add_file(&name, content);
        self.relocation.add(&in_pod, path);
        in_pod
    }

    /// Copies a `client.properties` with the certificates, keys and tokens that it names.
    fn copy_client_settings(&mut self, path: &Path) -> Result<String, Refusal> {
        let invalid = |error| (Exit::BadInput, format!("{}:{error}", path.display()));
        let entries = java_properties::entries(&lossy_text_of(&read(path)?)).map_err(invalid)?;
        let mut text = String::new();
        for entry in entries {
            let mut value = entry.value.clone();
            for named in files_named_by(&entry.key, &entry.value) {
                let places = [PathBuf::from(named), path.with_file_name("").join(named)];
                if let Some(found) = places.iter().find(|place| place.is_file()) {
                    value = value.replace(named, &self.copy(found)?);
                }
            }
            let key = java_properties::escaped_key(&entry.key);
            text += &format!("{key}={}\n", java_properties::value_in_utf_8(&value));
        }
        Ok(self.add_copy(path, text.as_bytes()))
    }
}

/// A program of the user needs more than its own file, so it cannot be copied.
pub fn refuse_programs(given: &Settings) -> Result<(), Refusal> {
    let of_programs = [
        &flags::EXEC,
        &flags::CLIENT_COMMAND,
        &flags::VERIFIABLE_PRODUCER,
        &flags::VERIFIABLE_CONSUMER,
    ];
    if of_programs.iter().any(|flag| given.is_given(flag)) {
        let why = "the harness's pods do not have your application or client; start the harness \
                   yourself in a pod that has it";
        return Err((Exit::Usage, why.to_owned()));
    }
    Ok(())
}

fn files_named_by<'a>(key: &str, value: &'a str) -> Vec<&'a str> {
    let value = value.trim();
    if key.ends_with(".location") {
        return vec![value];
    }
    if let Some(token) = value
        .strip_prefix("file:")
        .filter(|_| key.ends_with(".url"))
    {
        return vec![token.strip_prefix("//").unwrap_or(token)];
    }
    // The options of a JAAS line.
    let options = value.split(".location=\"").skip(1);
    options.filter_map(|rest| rest.split('"').next()).collect()
}

fn read(path: &Path) -> Result<Vec<u8>, Refusal> {
    let unreadable = |error| format!("{} cannot be read: {error}", path.display());
    user_file::read(path, LARGEST_FILE_MIB).map_err(|error| (Exit::BadInput, unreadable(error)))
}

fn as_toml(setting: &Setting) -> toml::Value {
    match setting.switch {
        true => toml::Value::Boolean(!setting.is_turned_off()),
        false => setting.values.clone().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_settings_take_their_certificates_along() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("my ca.pem"), "certificate").unwrap();
        let settings = folder.path().join("client.properties");
        std::fs::write(&settings, "\u{feff}ssl.ca.location = my ca.pem\r\n").unwrap();

        let mut inputs = Inputs::default();
        let in_pod = inputs.copy_client_settings(&settings).unwrap();
        let text_at = |path: &str| {
            let bytes = BASE64_STANDARD.decode(&inputs.line.files[Path::new(path)]);
            String::from_utf8(bytes.unwrap()).unwrap()
        };
        let entries = java_properties::entries(&text_at(&in_pod)).unwrap();
        assert_eq!(entries[0].key, "ssl.ca.location");
        assert_eq!(text_at(&entries[0].value), "certificate");
    }
}
