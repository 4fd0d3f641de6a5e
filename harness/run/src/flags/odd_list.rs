//! The names that `--odd` takes.

use checker_base::suggest::nearest;

use super::names::Names;
use harness_kafka::wire::odd::Oddity;

/// The value of `--odd`: unusual but legal broker behaviours.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OddList(pub Vec<Oddity>);

const ALL: &str = "all";

pub const ODDITIES: Names<OddList> = Names {
    parse,
    all: || Oddity::DISKLESS.map(Oddity::name).into(),
};

fn parse(text: &str) -> Result<OddList, String> {
    if text == ALL {
        return Ok(OddList(Oddity::ALL.to_vec()));
    }
    let known = |name: &str| {
        let found = Oddity::known().find(|odd| odd.name() == name);
        found.ok_or_else(|| match nearest(name, Oddity::known().map(Oddity::name)) {
            Some(near) => format!("unknown oddity `{name}`; did you mean `{near}`?"),
            None => format!("unknown oddity `{name}`; `harness list oddities` lists them"),
        })
    };
    let named: Result<Vec<Oddity>, String> = text.split(',').map(str::trim).map(known).collect();
    let mut named = named?;
    named.sort_unstable();
    named.dedup();
    Ok(OddList(named))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_several_or_all() {
        assert_eq!(
            parse("twice,late"),
            Ok(OddList(vec![Oddity::Late, Oddity::Twice]))
        );
        assert_eq!(parse("all").map(|all| all.0.len()), Ok(Oddity::ALL.len()));
        let wrong = parse("lat").expect_err("no such name");
        assert!(wrong.contains("`late`"), "{wrong}");
    }
}
