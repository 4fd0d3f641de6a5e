//! The FUSE interface of the disk.
//!
//! The kernel caches no data, and names and attributes only briefly, so that a power loss is
//! visible to the next reader. Permissions are not checked.

use std::ffi::OsStr;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, SystemTime};

use fuser::{
    BsdFileFlags, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, InitFlags, KernelConfig, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    TimeOrNow, WriteFlags,
};

use super::lock::locked;
use super::point::{Access, Operation};
use super::tree::{Kind, Node, ROOT, Tree};
use super::volume::Volume;

/// How long the kernel caches names and attributes. Without that, each operation asks for every
/// directory of its path, and a broker takes several times as long to load its logs.
pub(super) const TTL: Duration = Duration::from_millis(200);
const GENERATION: Generation = Generation(0);
const NO_HANDLE: FileHandle = FileHandle(0);
const DIRECT: FopenFlags = FopenFlags::FOPEN_DIRECT_IO;
/// For `statfs`.
const BLOCK: u32 = 4096;
const NAME_MAX: u32 = 255;

/// Serves a volume to the kernel.
pub struct Mounted(pub Arc<Volume>);

fn attributes(number: u64, node: &Node) -> FileAttr {
    let (kind, size, changed) = match &node.kind {
        Kind::Dir { .. } => (FileType::Directory, 0, node.made),
        Kind::File(content) => {
            let content = locked(content);
            (FileType::RegularFile, content.len(), content.changed)
        }
    };
    FileAttr {
        ino: INodeNo(number),
        size,
        blocks: size.div_ceil(512),
        atime: changed,
        mtime: changed,
        ctime: changed,
        crtime: node.made,
        kind,
        perm: node.mode,
        nlink: 1 + u32::from(node.is_dir()),
        uid: node.owner.0,
        gid: node.owner.1,
        rdev: 0,
        blksize: BLOCK,
        flags: 0,
    }
}

/// The work of an operation. It gets an error if the operation is to fail instead.
trait Work: FnOnce(&Arc<Volume>, Result<(), Errno>) + Send + 'static {}

impl<F: FnOnce(&Arc<Volume>, Result<(), Errno>) + Send + 'static> Work for F {}

impl Mounted {
    fn path(&self, inode: INodeNo) -> PathBuf {
        locked(&self.0.tree).path(inode.0)
    }

    /// Does the work of an operation on a path, at once unless a fault waits at its point.
    fn at_point(&self, request: &Request, operation: Operation, path: PathBuf, work: impl Work) {
        let access = Access {
            operation,
            path,
            renamed_to: None,
            thread: request.pid(),
        };
        self.after_wait(&access, work);
    }

    fn after_wait(&self, access: &Access, work: impl Work) {
        let wait = locked(&self.0.breakpoints).reach(access);
        let Some(wait) = wait else {
            return work(&self.0, Ok(()));
        };
        let volume = self.0.clone();
        let caller = access.thread;
        let operation = access.operation;
        // The few threads that serve requests must stay free for the others.
        thread::spawn(move || {
            let allowed = wait.block(caller).and_then(|()| {
                let stop = locked(&volume.breakpoints).resume(operation);
                stop.map_or(Ok(()), |stop| stop.block(caller))
            });
            work(&volume, allowed);
        });
    }

    fn remove(&self, request: &Request, entry: (INodeNo, &OsStr), is_dir: bool, reply: ReplyEmpty) {
        let (parent, name) = entry;
        let operation = match is_dir {
            true => Operation::Rmdir,
            false => Operation::Unlink,
        };
        let name = name.to_owned();
        let path = self.path(parent).join(&name);
        self.at_point(request, operation, path, move |volume, allowed| {
            let remove =
                |tree: &mut Tree| allowed.and_then(|()| tree.remove(parent.0, &name, is_dir));
            change_names(volume, remove, reply);
        });
    }
}

fn reply_with_entry(volume: &Volume, number: Result<u64, Errno>, reply: ReplyEntry) {
    let tree = locked(&volume.tree);
    let found = number.and_then(|number| Ok(attributes(number, tree.node(number)?)));
    match found {
        Ok(attributes) => reply.entry(&TTL, &attributes, GENERATION),
        Err(error) => reply.error(error),
    }
}

/// Changes directory entries.
fn change_names(
    volume: &Volume,
    change: impl FnOnce(&mut Tree) -> Result<(), Errno>,
    reply: ReplyEmpty,
) {
    let done = change(&mut locked(&volume.tree));
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error),
    }
}

fn owner(request: &Request) -> (u32, u32) {
    (request.uid(), request.gid())
}

fn permissions(mode: u32) -> u16 {
    (mode & 0o7777) as u16
}

impl Filesystem for Mounted {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // For brokers that map their index files. Older kernels lack this, and reject the mapping.
        let _ = config.add_capabilities(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let found = locked(&self.0.tree).find(parent.0, name);
        reply_with_entry(&self.0, found, reply);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let tree = locked(&self.0.tree);
        match tree.node(ino.0) {
            Ok(node) => reply.attr(&TTL, &attributes(ino.0, node)),
            Err(error) => reply.error(error),
        }
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        _: Option<TimeOrNow>,
        mtime: Option<TimeOrNow>,
        _: Option<SystemTime>,
        _: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let set = move |volume: &Volume| {
            if let Some(size) = size {
                let content = locked(&volume.tree).content(ino.0)?;
                volume.set_len(&content, size)?;
            }
            let mut tree = locked(&volume.tree);
            if let (Some(time), Ok(content)) = (mtime, tree.content(ino.0)) {
                locked(&content).changed = match time {
                    TimeOrNow::SpecificTime(time) => time,
                    TimeOrNow::Now => SystemTime::now(),
                };
            }
            let node = tree.node_mut(ino.0)?;
            node.mode = mode.map_or(node.mode, permissions);
            node.owner.0 = uid.unwrap_or(node.owner.0);
            node.owner.1 = gid.unwrap_or(node.owner.1);
            Ok(attributes(ino.0, node))
        };
        let work = move |volume: &Arc<Volume>, allowed: Result<(), Errno>| match allowed
            .and_then(|()| set(volume))
        {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        };
        match size {
            Some(_) => self.at_point(request, Operation::Truncate, self.path(ino), work),
            None => work(&self.0, Ok(())),
        }
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        reply: ReplyEntry,
    ) {
        let node = Node::dir(permissions(mode), owner(request));
        let name = name.to_owned();
        let path = self.path(parent).join(&name);
        self.at_point(request, Operation::Mkdir, path, move |volume, allowed| {
            let made = allowed.and_then(|()| locked(&volume.tree).add(parent.0, &name, node));
            reply_with_entry(volume, made, reply);
        });
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, (parent, name), false, reply);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove(request, (parent, name), true, reply);
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        newparent: INodeNo,
        newname: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            return reply.error(Errno::EINVAL);
        }
        let replace = !flags.contains(RenameFlags::RENAME_NOREPLACE);
        let access = Access {
            operation: Operation::Rename,
            path: self.path(parent).join(name),
            renamed_to: Some(self.path(newparent).join(newname)),
            thread: request.pid(),
        };
        let name = name.to_owned();
        let newname = newname.to_owned();
        self.after_wait(&access, move |volume, allowed| {
            let from = (parent.0, name.as_os_str());
            let to = (newparent.0, newname.as_os_str());
            let rename = |tree: &mut Tree| allowed.and_then(|()| tree.rename(from, to, replace));
            change_names(volume, rename, reply);
        });
    }

    fn open(&self, request: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        // The name has been looked up, so the file must outlive a deletion during the wait.
        locked(&self.0.tree).opened(ino.0);
        let path = self.path(ino);
        self.at_point(request, Operation::Open, path, move |volume, allowed| {
            if let Err(error) = allowed {
                locked(&volume.tree).closed(ino.0);
                return reply.error(error);
            }
            reply.opened(NO_HANDLE, DIRECT);
        });
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: i32,
        reply: ReplyCreate,
    ) {
        let owner = owner(request);
        let name = name.to_owned();
        let path = self.path(parent).join(&name);
        self.at_point(request, Operation::Create, path, move |volume, allowed| {
            let created = allowed.and_then(|()| {
                let number = volume.create(parent.0, &name, permissions(mode), owner)?;
                let tree = locked(&volume.tree);
                Ok(attributes(number, tree.node(number)?))
            });
            match created {
                Ok(found) => reply.created(&TTL, &found, GENERATION, NO_HANDLE, DIRECT),
                Err(error) => reply.error(error),
            }
        });
    }

    fn read(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let path = self.path(ino);
        self.at_point(request, Operation::Read, path, move |volume, allowed| {
            let content = allowed.and_then(|()| locked(&volume.tree).content(ino.0));
            match content.and_then(|content| volume.read(&content, offset, u64::from(size))) {
                Ok(bytes) => reply.data(&bytes),
                Err(error) => reply.error(error),
            }
        });
    }

    fn write(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        flags: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let data = data.to_vec();
        let work = move |volume: &Arc<Volume>, allowed: Result<(), Errno>| {
            let content = allowed.and_then(|()| locked(&volume.tree).content(ino.0));
            match content.and_then(|content| volume.write(&content, offset, &data)) {
                Ok(()) => reply.written(data.len() as u32),
                Err(error) => reply.error(error),
            }
        };
        // The kernel writes mapped pages back whenever it likes, even after a kill.
        match flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
            true => work(&self.0, Ok(())),
            false => self.at_point(request, Operation::Write, self.path(ino), work),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        // The kernel then sends no further request of this kind.
        reply.error(Errno::ENOSYS);
    }

    fn release(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        let close = |tree: &mut Tree| {
            tree.closed(ino.0);
            Ok(())
        };
        change_names(&self.0, close, reply);
    }

    fn fsync(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let path = self.path(ino);
        self.at_point(request, Operation::Fsync, path, move |volume, allowed| {
            let volume = volume.clone();
            // An fsync is slow, and must not block other requests.
            thread::spawn(move || {
                let content = allowed.and_then(|()| locked(&volume.tree).content(ino.0));
                match content.and_then(|content| volume.sync(&content)) {
                    Ok(()) => reply.ok(),
                    Err(error) => reply.error(error),
                }
            });
        });
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let path = self.path(ino);
        self.at_point(request, Operation::Fsync, path, move |volume, allowed| {
            let sync = |tree: &mut Tree| allowed.and_then(|()| tree.dir_synced(ino.0));
            change_names(volume, sync, reply);
        });
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let tree = locked(&self.0.tree);
        let names = match tree.names(ino.0) {
            Ok(names) => names,
            Err(error) => return reply.error(error),
        };
        let directory = |number| tree.node(number).is_ok_and(Node::is_dir);
        // An entry's offset is its inode number, so it is stable if others are removed during a
        // listing. The kernel resolves `..` itself, including above the root.
        let dots = [(0, ino.0, OsStr::new(".")), (1, ROOT, OsStr::new(".."))];
        let named = names.iter().map(|(name, n)| (*n + 1, *n, name.as_os_str()));
        let mut entries: Vec<_> = dots.into_iter().chain(named).collect();
        entries.retain(|(place, ..)| *place >= offset);
        entries.sort_unstable();
        for (place, number, name) in entries {
            let kind = if directory(number) {
                FileType::Directory
            } else {
                FileType::RegularFile
            };
            if reply.add(INodeNo(number), place + 1, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let (all, free) = match self.0.room() {
            Ok(room) => room,
            Err(error) => return reply.error(error.into()),
        };
        let blocks = |bytes: u64| bytes / u64::from(BLOCK);
        let (all, free) = (blocks(all), blocks(free));
        reply.statfs(all, free, free, 0, 0, BLOCK, NAME_MAX, BLOCK);
    }
}
