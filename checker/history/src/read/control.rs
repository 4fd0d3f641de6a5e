//! Parses the values of operations without messages: samples, full reads, audits, faults, settings.

use serde_json::Value as Json;

use super::micro_op::key;
use super::scan::{Scan, Scanner, Within};
use crate::batch::Batch;
use crate::events::{AuditRecord, FaultStage};
use crate::{Audit, KeyId, OpId, Sample, Value};

/// The operation of a row until the builder adds it to the history.
const NOT_YET_KNOWN: OpId = OpId(u32::MAX);

/// Calls `member` for each member of an object whose names are keys.
fn by_key(
    batch: &mut Batch,
    scanner: &mut Scanner,
    mut member: impl FnMut(&mut Batch, &mut Scanner, KeyId) -> Scan<()>,
) -> Scan<()> {
    if scanner.null()? {
        return Ok(());
    }
    scanner.object("an object by key", |scanner| {
        let key = key(batch, scanner)?;
        scanner.expect(b':', "`:`")?;
        member(batch, scanner, key).within(batch.keys.name(key))
    })
}

/// `{key: {"log-start", "lso", "high-watermark", "leader", "epoch", "asked"}}`.
pub(super) fn samples(batch: &mut Batch, scanner: &mut Scanner) -> Scan<Vec<Sample>> {
    let mut samples = Vec::new();
    by_key(batch, scanner, |_, scanner, key| {
        let start = scanner.clone();
        if scanner.null()? {
            return Ok(());
        }
        if !scanner.eat(b'{') {
            return start.syntax_error("an object");
        }
        let mut sample = Sample {
            op: NOT_YET_KNOWN,
            key,
            log_start: None,
            last_stable: None,
            high_watermark: None,
            leader: None,
            epoch: None,
            asked: None,
        };
        while !scanner.eat(b'}') {
            sample_field(scanner, &mut sample)?;
            if !scanner.more(b'}', "`,` or `}`")? {
                break;
            }
        }
        samples.push(sample);
        Ok(())
    })?;
    Ok(samples)
}

fn sample_field(scanner: &mut Scanner, sample: &mut Sample) -> Scan<()> {
    let name = scanner.raw_text()?.0;
    scanner.expect(b':', "`:`")?;
    let field = match name {
        b"log-start" => &mut sample.log_start,
        b"lso" => &mut sample.last_stable,
        b"high-watermark" => &mut sample.high_watermark,
        b"leader" => &mut sample.leader,
        b"epoch" => &mut sample.epoch,
        b"asked" => &mut sample.asked,
        _ => return scanner.skip(),
    };
    match scanner.nullable_integer() {
        // Kafka uses -1 for "unknown", but a leader of -1 is meaningful: there is no leader.
        Ok(integer) => *field = integer.filter(|&integer| integer >= 0 || name == b"leader"),
        Err(fault) => return Err(fault).within(&String::from_utf8_lossy(name)),
    }
    Ok(())
}

/// `{key: [from, to]}`.
pub(super) fn ranges(batch: &mut Batch, scanner: &mut Scanner) -> Scan<Vec<(KeyId, i64, i64)>> {
    let mut ranges = Vec::new();
    by_key(batch, scanner, |_, scanner, key| {
        scanner.expect(b'[', "[from, to]")?;
        let from = scanner.integer().within("from")?;
        scanner.expect(b',', "`,`")?;
        let to = scanner.integer().within("to")?;
        scanner.expect(b']', "`]`")?;
        ranges.push((key, from, to));
        Ok(())
    })?;
    Ok(ranges)
}

/// `{key: {"broker", "high-watermark", "log-start", "log-end", "records": [[offset, epoch, v],
/// ...]}}`. `log-start` and `log-end` are optional.
pub(super) fn audits(batch: &mut Batch, scanner: &mut Scanner) -> Scan<Vec<Audit>> {
    let mut audits = Vec::new();
    by_key(batch, scanner, |batch, scanner, key| {
        scanner.expect(
            b'{',
            "an object with `broker`, `high-watermark` and `records`",
        )?;
        let mut audit = Audit {
            op: NOT_YET_KNOWN,
            key,
            broker: -1,
            high_watermark: None,
            log_start: None,
            log_end: None,
            records: Vec::new(),
        };
        let mut broker = None;
        loop {
            let name = scanner.raw_text()?.0;
            scanner.expect(b':', "`:`")?;
            match name {
                b"broker" => broker = Some(scanner.integer().within("broker")?),
                b"high-watermark" => audit.high_watermark = integer(scanner, "high-watermark")?,
                b"log-start" => audit.log_start = integer(scanner, "log-start")?,
                b"log-end" => audit.log_end = integer(scanner, "log-end")?,
                b"records" => audit_records(batch, scanner, &mut audit).within("records")?,
                _ => scanner.skip()?,
            }
            if !scanner.more(b'}', "`,` or `}`")? {
                break;
            }
        }
        // The format does not guarantee an order.
        audit.records.sort_by_key(|record| record.offset);
        match broker {
            Some(broker) => audit.broker = broker,
            None => return scanner.syntax_error("an integer").within("broker"),
        }
        audits.push(audit);
        Ok(())
    })?;
    Ok(audits)
}

fn integer(scanner: &mut Scanner, field: &str) -> Scan<Option<i64>> {
    scanner.nullable_integer().within(field)
}

fn audit_records(batch: &mut Batch, scanner: &mut Scanner, audit: &mut Audit) -> Scan<()> {
    scanner.list("a list of [offset, epoch, value]", |scanner, _| {
        audit.records.push(audit_record(batch, scanner)?);
        Ok(())
    })
}

fn audit_record(batch: &mut Batch, scanner: &mut Scanner) -> Scan<AuditRecord> {
    if let Some((offset, epoch, value)) = scanner.triple() {
        return Ok(AuditRecord {
            offset,
            epoch,
            value,
        });
    }
    scanner.expect(b'[', "[offset, epoch, value]")?;
    let offset = scanner.integer().within("offset")?;
    scanner.expect(b',', "`,`")?;
    let epoch = integer(scanner, "epoch")?.unwrap_or(-1);
    scanner.expect(b',', "`,`")?;
    let mut value = super::micro_op::value(batch, scanner)?;
    while scanner.more(b']', "`,` or `]`")? {
        let remark = scanner.json()?;
        if remark.get("corrupt").is_some() {
            value = Value::NULL;
        }
    }
    Ok(AuditRecord {
        offset,
        epoch,
        value,
    })
}

/// A nemesis operation's fault, instance and step. Operations in imported histories lack them.
pub(super) fn nemesis_step(value: &Json) -> Option<(String, String, FaultStage)> {
    let step = match value.get("step")?.as_str()? {
        "asked" => FaultStage::Asked,
        "effective" => FaultStage::Effective,
        "healed" => FaultStage::Healed,
        "verified" => FaultStage::Verified,
        "skipped" => FaultStage::Skipped,
        _ => FaultStage::Other,
    };
    let text = |name: &str| match value.get(name) {
        Some(Json::String(text)) => text.clone(),
        Some(Json::Null) | None => String::new(),
        Some(other) => other.to_string(),
    };
    Some((text("fault"), text("id"), step))
}

/// A group, and its offset for each key (`None` where it has none).
pub type GroupValue = (String, Vec<(KeyId, Option<i64>)>);

/// `{"group": g, "offsets": {key: offset}}`.
pub(super) fn group_offsets(batch: &mut Batch, value: &Json) -> Option<GroupValue> {
    let group = value.get("group")?;
    let group = group
        .as_str()
        .map_or_else(|| group.to_string(), str::to_owned);
    let offsets = value.get("offsets")?.as_object()?;
    let offsets = offsets
        .iter()
        .map(|(name, offset)| (batch.keys.intern(name), offset.as_i64()))
        .collect();
    Some((group, offsets))
}
