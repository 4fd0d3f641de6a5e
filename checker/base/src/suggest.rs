//! "Did you mean" suggestions: finds the closest of a few names.

/// The maximum number of names listed.
const LISTED: usize = 80;

/// The error message for an unknown `name` of kind `what`. Suggests the closest name and lists the
/// valid ones.
pub fn unknown(what: &str, name: &str, names: &[&str]) -> String {
    let mut all = names[..names.len().min(LISTED)].join(", ");
    if names.len() > LISTED {
        all += &format!(" and {} more", names.len() - LISTED);
    }
    match nearest(name, names.iter().copied()) {
        Some(known) => format!("there is no {what} `{name}`: did you mean `{known}`? ({all})"),
        None => format!("there is no {what} `{name}`; there are: {all}"),
    }
}

/// The name closest to `given`, ignoring case, if it is close enough to be a typo.
pub fn nearest<'a>(given: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let names = names.into_iter().map(|name| (distance(given, name), name));
    names
        .filter(|(distance, name)| *distance <= 1 + name.len() / 3)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, name)| name)
}

/// The Levenshtein distance in characters, where a transposition counts as one edit.
pub fn distance(a: &str, b: &str) -> usize {
    strsim::osa_distance(&a.to_lowercase(), &b.to_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_or_all_of_them() {
        assert_eq!(distance("kitten", "sitting"), 3);
        let names = ["safe", "acks1", "at-most-once"];
        assert!(unknown("profile", "ack1", &names).contains("did you mean `acks1`?"));
        assert!(unknown("profile", "zzz", &names).starts_with("there is no profile `zzz`; there"));
    }

    #[test]
    fn typos_are_understood_and_other_words_are_not() {
        let names = ["partition", "kill", "pause", "delay-watermark", "none"];
        assert_eq!(nearest("partiton", names), Some("partition"));
        assert_eq!(nearest("Klil", names), Some("kill"));
        assert_eq!(nearest("delay-watermarks", names), Some("delay-watermark"));
        assert_eq!(nearest("volcano", names), None);
    }
}
