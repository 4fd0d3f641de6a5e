//! The replies that several operations share.

use std::time::Duration;

use fuser::{Errno, FileAttr, Generation, INodeNo, ReplyEmpty, ReplyEntry};

use crate::disk::lock::locked;
use crate::disk::tree::{Kind, Tree};
use crate::disk::volume::Volume;

/// How long the kernel caches names and attributes. Without that, each operation asks for every
/// directory of its path, and a broker takes several times as long to load its logs.
pub const TTL: Duration = Duration::from_millis(200);
pub(super) const GENERATION: Generation = Generation(0);
pub(super) const BLOCK: u32 = 4096;

pub(super) fn attributes(tree: &Tree, number: u64) -> Result<FileAttr, Errno> {
    let node = tree.node(number)?;
    let (size, allocated, changed) = match &node.kind {
        Kind::Dir { .. } | Kind::Special(_) => (0, 0, node.made),
        Kind::Symlink(target) => (target.as_os_str().len() as u64, 0, node.made),
        Kind::File(content) => {
            let content = locked(content);
            (content.len(), content.allocated(), content.changed)
        }
    };
    Ok(FileAttr {
        ino: INodeNo(number),
        size,
        blocks: allocated.div_ceil(512),
        atime: changed,
        mtime: changed,
        ctime: changed,
        crtime: node.made,
        kind: node.file_type(),
        perm: node.mode,
        nlink: tree.links(number),
        uid: node.owner.0,
        gid: node.owner.1,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    })
}

pub(super) fn reply_with_entry(volume: &Volume, number: Result<u64, Errno>, reply: ReplyEntry) {
    let found = number.and_then(|number| attributes(&locked(&volume.tree), number));
    match found {
        Ok(attributes) => reply.entry(&TTL, &attributes, GENERATION),
        Err(error) => reply.error(error),
    }
}

pub(super) fn reply_with_result(result: Result<(), Errno>, reply: ReplyEmpty) {
    match result {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}
