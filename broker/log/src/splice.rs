//! Splices: WAL records that atomically replace a range of a partition's index. They compact,
//! relocate and repair batches, and move extents into index pages and back.
//!
//! After its partition, the payload has the new batches and index pages, and last a directory: the
//! extents that now cover the range. So replay reads nothing else. An extent in the frame itself is
//! listed by its position there, since the frame has no LSN until it is enqueued.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use broker_base::records::batch;
use broker_base::types::{Lsn, Offset, TopicPartition};

use crate::error::ReadError;
use crate::extent::{Extent, Index, Subtree};
use crate::frame::Payload;
use crate::index_page::{self, IN_FRAME};
use crate::snapshot::LogSnapshot;

/// Batches further apart in time get extents of their own. Segments consist of whole extents, so
/// old records would otherwise age with new ones.
const EXTENT_MS: u64 = 1000;

/// Extents in an index page. Tests get deep trees from few batches.
pub(super) const PAGE_EXTENTS: usize = if cfg!(test) { 4 } else { 128 };
/// Beyond this many extents, those of different depths may share a page.
const UNPAGED_MAX: usize = 8 * PAGE_EXTENTS;
/// Extents that one splice moves into pages.
const PAGED_AT_ONCE: usize = 1 << 20;

/// A splice under construction, in offset order.
#[derive(Default)]
struct Splice {
    data: Vec<u8>,
    extents: Vec<Extent>,
}

impl Splice {
    fn position(&self) -> Lsn {
        Lsn(IN_FRAME | self.data.len() as u64)
    }

    fn add_batches(&mut self, batches: &[u8]) {
        let mut rest = batches;
        while let Some(Ok(first)) = batch::headers(rest).next() {
            let headers = batch::headers(rest).map_while(Result::ok);
            let close = headers
                .take_while(|it| it.max_timestamp.abs_diff(first.max_timestamp) <= EXTENT_MS);
            let run;
            (run, rest) = rest.split_at(close.map(|header| header.size).sum());
            Extent::each_of(self.position(), run, None, |it| self.extents.push(it));
            self.data.extend_from_slice(run);
        }
    }

    fn add_page(&mut self, children: &[Extent]) {
        let (first, last) = (&children[0], &children[children.len() - 1]);
        let page = index_page::seal(children);
        let all = || children.iter();
        self.extents.push(Extent {
            base: first.base,
            next: last.next,
            lsn: self.position(),
            len: u32::try_from(page.len()).expect("a page is small"),
            batches: all().fold(0, |sum, it| sum.saturating_add(it.batches)),
            epoch: last.epoch,
            max_timestamp: all().fold(i64::MIN, |max, it| max.max(it.max_timestamp)),
            subtree: Some(Arc::new(Subtree {
                depth: all().fold(0, |max, it| max.max(it.depth())) + 1,
                bytes: all().map(Extent::bytes).sum(),
                lowest: all().fold(first.lowest(), |min, it| min.min(it.lowest())),
            })),
            cached: None,
            cached_at: 0,
        });
        self.data.extend_from_slice(&page);
    }

    fn payload(self, tp: TopicPartition) -> Payload {
        Payload::splice(tp, &self.data, &index_page::seal(&self.extents))
    }
}

/// Returns a splice that moves the older part of `index` into pages, and how many extents that
/// takes out of memory; `None` if there are too few.
///
/// The extents of cached batches stay, so that consumers at the tail read no page. The size of the
/// cache bounds their number.
pub(super) fn page_out(tp: TopicPartition, index: &Index) -> Option<(Payload, usize)> {
    if index.len() < PAGE_EXTENTS {
        return None;
    }
    let older = || index.iter_from(0).take_while(|it| !it.is_cached());
    let mut pages = runs(older().take(PAGED_AT_ONCE), |a, b| a.depth() == b.depth());
    if pages.is_empty() && older().count() > UNPAGED_MAX {
        pages = runs(older().take(PAGED_AT_ONCE), |_, _| true);
    }
    let paged = pages.len() * PAGE_EXTENTS;
    // A splice copies the extents after it.
    let mut at = *pages
        .first()
        .filter(|_| paged * 16 >= index.len().min(PAGED_AT_ONCE))?;
    let mut splice = Splice::default();
    for page in pages {
        let between = index.iter_from(at).take(page - at);
        splice.extents.extend(between.cloned());
        let children: Vec<_> = index.iter_from(page).take(PAGE_EXTENTS).cloned().collect();
        splice.add_page(&children);
        at = page + PAGE_EXTENTS;
    }
    Some((splice.payload(tp), paged))
}

/// The positions of disjoint runs of [`PAGE_EXTENTS`] extents that are `alike`.
fn runs<'a>(
    extents: impl Iterator<Item = &'a Extent>,
    alike: impl Fn(&Extent, &Extent) -> bool,
) -> Vec<usize> {
    let (mut found, mut run): (_, Option<(usize, &Extent)>) = (Vec::new(), None);
    for (at, extent) in extents.enumerate() {
        run = match run {
            _ if extent.is_lost() || extent.is_set_aside() => None,
            Some((from, first)) if alike(first, extent) => Some((from, first)),
            _ => Some((at, extent)),
        };
        found.extend(
            run.take_if(|(from, _)| at + 1 - *from == PAGE_EXTENTS)
                .map(|(from, _)| from),
        );
    }
    found
}

impl LogSnapshot {
    /// Returns a splice that reads back into memory the pages around `offset` that `opens` selects;
    /// `None` if there are none.
    pub(super) fn page_in(
        &self,
        offset: Offset,
        opens: impl Fn(&Extent) -> bool,
    ) -> Result<Option<Payload>, ReadError> {
        let index = &self.state.index;
        let opens = |page: &Extent| page.contains(offset) && opens(page);
        let top = index.get(index.position(offset));
        if !top.is_some_and(|top| top.subtree.is_some() && opens(top)) {
            return Ok(None);
        }
        let splice = Splice {
            extents: self.expanded(offset..offset.plus(1), opens)?,
            ..Splice::default()
        };
        Ok(Some(splice.payload(self.tp)))
    }

    /// Returns a splice that replaces the log's batches in `range` with `batches`, which cover the
    /// same offsets. What it leaves of a `damaged` extent counts as lost.
    pub(super) fn replacement(
        &self,
        range: Range<Offset>,
        batches: &[u8],
        damaged: Option<&Extent>,
    ) -> Result<Payload, ReadError> {
        let Range { start, end } = range;
        let is_damaged = |extent: &Extent| {
            damaged.is_some_and(|it| {
                (it.base, it.next, it.lsn) == (extent.base, extent.next, extent.lsn)
            })
        };
        let keeps_before = start > self.log_start();
        let is_cut = |it: &Extent| it.is_cut_by(start) && keeps_before || it.is_cut_by(end);
        let around = self.expanded(range, |page| is_cut(page) && !is_damaged(page))?;
        let part = |extent: &'_ Extent, range: Range<Offset>| match is_damaged(extent) {
            true => Ok(extent.lost(range)),
            false => self.part_of(extent, range),
        };
        let mut splice = Splice::default();
        for extent in around.iter().filter(|it| keeps_before && it.base < start) {
            splice.extents.push(match extent.next <= start {
                true => extent.clone(),
                false => part(extent, extent.base..start)?,
            });
        }
        splice.add_batches(batches);
        for extent in around.iter().filter(|it| it.next > end) {
            splice.extents.push(match extent.base >= end {
                true => extent.clone(),
                false => part(extent, end..extent.next)?,
            });
        }
        Ok(splice.payload(self.tp))
    }

    /// Returns a splice that sets `unreadable` aside, and brings it to the top of the index.
    pub(super) fn setting_aside(&self, unreadable: &Extent) -> Result<Payload, ReadError> {
        let at = unreadable.base.max(self.log_start());
        let leads_there = |page: &Extent| page.contains(at) && page.depth() > unreadable.depth();
        let mut extents = self.expanded(at..at.plus(1), leads_there)?;
        for extent in extents.iter_mut().filter(|it| it.contains(at)) {
            *extent = extent.set_aside();
        }
        Ok(self.restored_page(extents))
    }

    /// Returns a splice that replaces an unreadable index page with the extents that it had.
    pub(super) fn restored_page(&self, children: Vec<Extent>) -> Payload {
        let splice = Splice {
            extents: children,
            ..Splice::default()
        };
        splice.payload(self.tp)
    }

    /// The extents in memory that overlap `range`, with each page that `opens` selects replaced by
    /// its extents.
    fn expanded(
        &self,
        range: Range<Offset>,
        opens: impl Fn(&Extent) -> bool,
    ) -> Result<Vec<Extent>, ReadError> {
        let index = &self.state.index;
        let tops = index.iter_from(index.position(range.start));
        let mut pending: Vec<_> = (tops.take_while(|top| top.base < range.end))
            .map(Cow::Borrowed)
            .collect();
        pending.reverse();
        let mut expanded = Vec::new();
        while let Some(extent) = pending.pop() {
            match extent.subtree.is_some() && opens(&extent) {
                true => pending.extend(self.children(&extent)?.into_iter().rev().map(Cow::Owned)),
                false => expanded.push(extent.into_owned()),
            }
        }
        Ok(expanded)
    }

    /// The batches of `extent` in `range`, whose ends are batch boundaries.
    fn part_of(&self, extent: &Extent, range: Range<Offset>) -> Result<Extent, ReadError> {
        let bytes = self.verified(extent)?;
        let (mut at, mut part) = (0, None::<Extent>);
        for header in batch::headers(&bytes).map_while(Result::ok) {
            if range.start <= header.base_offset && header.next_offset() <= range.end {
                let lsn = Lsn(extent.lsn.get() + at as u64);
                match &mut part {
                    Some(part) => part.extend(&header),
                    None => part = Some(Extent::of(&header, (lsn, 0), None)),
                }
            }
            at += header.size;
        }
        let part = part.filter(|part| (part.base..part.next) == range);
        part.ok_or(ReadError::OutOfRange {
            from: range.start,
            start: extent.base,
            end: extent.next,
        })
    }
}
