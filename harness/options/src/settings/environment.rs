//! Settings from environment variables.

use clap::Command;

use super::{
    COMMANDS, Layer, Origin, RUN, Setting, SettingError, complaint, flag, flags, is_list, is_switch,
};
use checker_base::suggest::nearest;
use harness_kafka::secure::concealed;

const PREFIX: &str = "HARNESS_";
/// Prefixes of variables that are not flags: internal ones, the Docker runtime's, and secrets.
const OTHERS: [&str; 3] = ["HARNESS_INTERNAL_", "HARNESS_DOCKER_", concealed::VARIABLES];

/// Reads every `HARNESS_` variable. Fails on the first unknown name or invalid value.
pub fn layer(clap: &Command, variables: &[(String, String)]) -> Result<Layer, SettingError> {
    let mut layer = Layer::new();
    let ours = variables.iter().filter(|(name, _)| {
        name.starts_with(PREFIX) && !OTHERS.iter().any(|other| name.starts_with(other))
    });
    for (name, value) in ours {
        let wrong = |what: String| SettingError::Variable {
            variable: name.clone(),
            what,
        };
        let Some((command, long)) = meant(clap, name) else {
            let all: Vec<String> = every(clap);
            let advice = match nearest(&name.to_ascii_lowercase(), all.iter().map(String::as_str)) {
                Some(near) => format!("did you mean {}?", near.to_ascii_uppercase()),
                None => "`harness config` lists them".to_owned(),
            };
            return Err(wrong(format!("no such setting; {advice}")));
        };
        let arg = flag(clap, command, &long).expect("it was found by its name");
        let (values, switch) = (split(value, is_list(arg)), is_switch(arg));
        if switch && !["true", "false"].contains(&value.as_str()) {
            return Err(wrong(format!("`{value}` is neither true nor false")));
        }
        let setting = Setting {
            values,
            switch,
            origin: Origin::Environment(name.clone()),
        };
        if let Some(what) = complaint(clap, command, &setting.words(&long)) {
            return Err(wrong(what));
        }
        layer.insert((command.to_owned(), long), setting);
    }
    Ok(layer)
}

fn split(value: &str, list: bool) -> Vec<String> {
    if list {
        let mut values: Vec<String> = Vec::new();
        for piece in value.split(',') {
            // Keep a secret with a comma whole, so that no error message quotes its tail.
            match values
                .last_mut()
                .filter(|last| !piece.contains('=') && concealed::word(last) != **last)
            {
                Some(secret) => secret.extend([",", piece]),
                None => values.push(piece.trim().to_owned()),
            }
        }
        values
    } else {
        vec![value.to_owned()]
    }
}

fn meant(clap: &Command, variable: &str) -> Option<(&'static str, String)> {
    let name = variable.strip_prefix(PREFIX)?;
    if name.chars().any(|c| c.is_ascii_lowercase()) {
        return None;
    }
    let name = name.to_ascii_lowercase().replace('_', "-");
    if flag(clap, RUN, &name).is_some() {
        return Some((RUN, name));
    }
    COMMANDS.into_iter().find_map(|command| {
        let long = name.strip_prefix(command)?.strip_prefix('-')?;
        flag(clap, command, long)?;
        Some((command, long.to_owned()))
    })
}

/// Returns the names of all valid variables, in lower case.
fn every(clap: &Command) -> Vec<String> {
    let of = |command: &'static str| {
        flags(clap, command).filter_map(move |arg| {
            let long = arg.get_long()?.replace('-', "_");
            Some(match command {
                RUN => format!("harness_{long}"),
                _ => format!("harness_{}_{long}", command.replace('-', "_")),
            })
        })
    };
    COMMANDS.into_iter().flat_map(of).collect()
}
