//! Iteration over a log's extents, through the index pages on disk.

use broker_base::types::Offset;

use super::LogSnapshot;
use crate::error::ReadError;
use crate::extent::{Extent, Index};
use crate::index_page;

/// An index page that cannot be read.
pub(crate) struct UnreadablePage {
    pub page: Extent,
    pub error: ReadError,
}

impl From<Box<UnreadablePage>> for ReadError {
    fn from(unreadable: Box<UnreadablePage>) -> Self {
        unreadable.error
    }
}

pub(crate) type Found = Result<Extent, Box<UnreadablePage>>;

/// The extents that end above an offset, in order. As an iterator it opens every page.
pub(crate) struct Cursor<'a> {
    log: &'a LogSnapshot,
    index: Index,
    from: Offset,
    /// The position of the next extent in `index`.
    at: usize,
    /// The rest of the opened pages, last first.
    opened: Vec<Extent>,
}

impl Cursor<'_> {
    /// Returns the next extent: batches, or a page that `opens` does not select.
    pub(crate) fn next_opening(&mut self, opens: impl Fn(&Extent) -> bool) -> Option<Found> {
        loop {
            let extent = self.opened.pop().or_else(|| {
                self.at += 1;
                self.index.get(self.at - 1).cloned()
            })?;
            if extent.base >= self.log.end() {
                return None;
            }
            if extent.subtree.is_none() || !opens(&extent) {
                return Some(Ok(extent));
            }
            match self.log.children(&extent) {
                Ok(children) => {
                    let later = children.into_iter().rev();
                    self.opened
                        .extend(later.take_while(|it| it.next > self.from));
                }
                Err(error) => {
                    let page = extent;
                    return Some(Err(Box::new(UnreadablePage { page, error })));
                }
            }
        }
    }

    /// Like [`Self::next_opening`], and a page that cannot be read is returned whole.
    pub(crate) fn next_or_page(&mut self, opens: impl Fn(&Extent) -> bool) -> Option<Extent> {
        let found = self.next_opening(opens)?;
        Some(found.unwrap_or_else(|unreadable| unreadable.page))
    }
}

impl Iterator for Cursor<'_> {
    type Item = Found;

    fn next(&mut self) -> Option<Found> {
        self.next_opening(|_| true)
    }
}

impl LogSnapshot {
    /// The extents from the one that contains `from` on.
    pub(crate) fn extents(&self, from: Offset) -> Cursor<'_> {
        let from = from.max(self.log_start());
        let index = (self.relocated.index_for(&self.state))
            .map_or_else(|| self.state.index.clone(), |(index, _)| index);
        Cursor {
            log: self,
            at: index.position(from),
            index,
            from,
            opened: Vec::new(),
        }
    }

    /// The batches that contain `offset`, or the unreadable page that lists them.
    pub(crate) fn extent_at(&self, offset: Offset) -> Option<Extent> {
        self.extents(offset).next_or_page(|_| true)
    }

    /// Reads the extents of an index page.
    pub(crate) fn children(&self, page: &Extent) -> Result<Vec<Extent>, ReadError> {
        let (bytes, _) = self.bytes_of(page, page.len as usize)?;
        let covers = |children: Vec<Extent>| {
            let (first, last) = (&children[0], &children[children.len() - 1]);
            match (first.base, last.next) == (page.base, page.next) {
                true if page.is_set_aside() => Ok(children.iter().map(Extent::set_aside).collect()),
                true => Ok(children),
                false => Err("it is not the index page that was written there".to_owned()),
            }
        };
        let children = index_page::open(&bytes).and_then(covers);
        children.map_err(|reason| self.files.corrupt(page.lsn, reason))
    }
}
