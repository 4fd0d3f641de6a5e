//! Lets operations wait at the points of a fault.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;

use fuser::{Errno, INodeNo, ReplyEmpty, ReplyEntry, Request};

use super::Mounted;
use super::replies::{reply_with_entry, reply_with_result};
use crate::disk::lock::locked;
use crate::disk::point::{Access, Operation};
use crate::disk::volume::Volume;

/// The work of an operation. It gets an error if the operation is to fail instead.
pub(super) trait Work: FnOnce(&Arc<Volume>, Result<(), Errno>) + Send + 'static {}

impl<F: FnOnce(&Arc<Volume>, Result<(), Errno>) + Send + 'static> Work for F {}

impl Mounted {
    pub(super) fn path(&self, inode: INodeNo) -> PathBuf {
        locked(&self.volume.tree).path(inode.0)
    }

    /// Does the work of an operation on a path, at once unless a fault waits at its point.
    pub(super) fn at_point(
        &self,
        request: &Request,
        operation: Operation,
        path: PathBuf,
        work: impl Work,
    ) {
        let access = Access {
            operation,
            path,
            renamed_to: None,
            thread: request.pid(),
        };
        self.after_wait(&access, work);
    }

    pub(super) fn after_wait(&self, access: &Access, work: impl Work) {
        let wait = locked(&self.volume.breakpoints).reach(access);
        let Some(wait) = wait else {
            return work(&self.volume, Ok(()));
        };
        let volume = self.volume.clone();
        let access = access.clone();
        // The few threads that serve requests must stay free for the others.
        thread::spawn(move || work(&volume, volume.pass(&wait, &access)));
    }

    /// Makes a new entry in a directory. `add` returns its inode.
    pub(super) fn add_entry(
        &self,
        request: &Request,
        operation: Operation,
        (parent, name): (INodeNo, &OsStr),
        add: impl FnOnce(&Volume, &OsStr) -> Result<u64, Errno> + Send + 'static,
        reply: ReplyEntry,
    ) {
        let name = name.to_owned();
        let path = self.path(parent).join(&name);
        self.at_point(request, operation, path, move |volume, allowed| {
            let added = allowed.and_then(|()| add(volume, &name));
            reply_with_entry(volume, added, reply);
        });
    }

    pub(super) fn remove_entry(
        &self,
        request: &Request,
        operation: Operation,
        (parent, name): (INodeNo, &OsStr),
        reply: ReplyEmpty,
    ) {
        let is_dir = operation == Operation::Rmdir;
        let name = name.to_owned();
        let path = self.path(parent).join(&name);
        self.at_point(request, operation, path, move |volume, allowed| {
            let removed =
                allowed.and_then(|()| locked(&volume.tree).remove(parent.0, &name, is_dir));
            reply_with_result(removed, reply);
        });
    }
}
