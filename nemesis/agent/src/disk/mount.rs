//! The FUSE interface of the disk.
//!
//! The kernel delays no write, and caches names and attributes only briefly, so that a power loss
//! is visible to the next reader. Permissions are not checked.

mod replies;
mod waiting;

use std::ffi::OsStr;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::SystemTime;

use fuser::{
    BsdFileFlags, Errno, FileHandle, FileType, Filesystem, FopenFlags, INodeNo, InitFlags,
    KernelConfig, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow,
    WriteFlags,
};

pub(super) use self::replies::TTL;
use self::replies::{BLOCK, GENERATION, attributes, reply_with_entry, reply_with_result};
use super::lock::locked;
use super::point::{Access, Operation};
use super::tree::{Kind, Node, ROOT};
use super::volume::Volume;

const NO_HANDLE: FileHandle = FileHandle(0);
const NAME_MAX: u32 = 255;

/// Serves a volume to the kernel.
pub struct Mounted {
    volume: Arc<Volume>,
    caching: Caching,
}

impl Mounted {
    /// `caching` holds unless the kernel needs [`Caching::WriteThrough`].
    pub fn new(volume: Arc<Volume>, caching: Caching) -> Self {
        Self { volume, caching }
    }
}

/// Whether the kernel caches the contents of files. Either way each write arrives here at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Caching {
    /// Every read arrives here too. Only Linux 6.6 and later can share mappings of such files.
    None,
    /// A read of a page that the kernel has does not arrive, so no fault can affect it.
    WriteThrough,
}

impl Caching {
    fn open_flags(self) -> FopenFlags {
        match self {
            Self::None => FopenFlags::FOPEN_DIRECT_IO,
            Self::WriteThrough => FopenFlags::empty(),
        }
    }
}

fn owner(request: &Request) -> (u32, u32) {
    (request.uid(), request.gid())
}

fn permissions(mode: u32) -> u16 {
    (mode & 0o7777) as u16
}

/// A hash of the name, as on ext4. It comes after the places of `.` and `..`, and fits an `off_t`.
fn place_in_listing(name: &OsStr) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    2 + (hasher.finish() >> 2)
}

impl Filesystem for Mounted {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Kafka maps its index files.
        let can_map = config.add_capabilities(InitFlags::FUSE_DIRECT_IO_ALLOW_MMAP);
        if can_map.is_err() {
            self.caching = Caching::WriteThrough;
        }
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        // FUSE allows longer names than ext4 and XFS do. The kernel looks up each new name first.
        if name.len() > NAME_MAX as usize {
            return reply.error(Errno::ENAMETOOLONG);
        }
        let found = locked(&self.volume.tree).find(parent.0, name);
        reply_with_entry(&self.volume, found, reply);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        let found = attributes(&locked(&self.volume.tree), ino.0);
        match found {
            Ok(attributes) => reply.attr(&TTL, &attributes),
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
                volume.set_len(ino.0, size)?;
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
            attributes(&tree, ino.0)
        };
        let work = move |volume: &Arc<Volume>, allowed: Result<(), Errno>| match allowed
            .and_then(|()| set(volume))
        {
            Ok(attributes) => reply.attr(&TTL, &attributes),
            Err(error) => reply.error(error),
        };
        match size {
            Some(_) => self.at_point(request, Operation::Truncate, self.path(ino), work),
            None => work(&self.volume, Ok(())),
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
        let add =
            move |volume: &Volume, name: &OsStr| locked(&volume.tree).add(parent.0, name, node);
        self.add_entry(request, Operation::Mkdir, (parent, name), add, reply);
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        _: u32,
        _: u32,
        reply: ReplyEntry,
    ) {
        let owner = owner(request);
        let add = move |volume: &Volume, name: &OsStr| {
            let kind = match mode & libc::S_IFMT {
                libc::S_IFIFO => FileType::NamedPipe,
                libc::S_IFSOCK => FileType::Socket,
                libc::S_IFREG => {
                    let number = volume.create(parent.0, name, permissions(mode), owner)?;
                    locked(&volume.tree).closed(number);
                    return Ok(number);
                }
                _ => return Err(volume.refuse("mknod for a device")),
            };
            let node = Node::new(Kind::Special(kind), permissions(mode), owner);
            locked(&volume.tree).add(parent.0, name, node)
        };
        self.add_entry(request, Operation::Create, (parent, name), add, reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        reply: ReplyEntry,
    ) {
        let node = Node::new(Kind::Symlink(target.to_owned()), 0o777, owner(request));
        let add =
            move |volume: &Volume, name: &OsStr| locked(&volume.tree).add(parent.0, name, node);
        self.add_entry(request, Operation::Create, (parent, name), add, reply);
    }

    fn readlink(&self, _: &Request, ino: INodeNo, reply: ReplyData) {
        let tree = locked(&self.volume.tree);
        match tree.node(ino.0).map(|node| &node.kind) {
            Ok(Kind::Symlink(target)) => reply.data(target.as_os_str().as_bytes()),
            Ok(_) => reply.error(Errno::EINVAL),
            Err(error) => reply.error(error),
        }
    }

    fn link(
        &self,
        request: &Request,
        ino: INodeNo,
        parent: INodeNo,
        name: &OsStr,
        reply: ReplyEntry,
    ) {
        let add = move |volume: &Volume, name: &OsStr| {
            locked(&volume.tree).link(ino.0, parent.0, name)?;
            Ok(ino.0)
        };
        self.add_entry(request, Operation::Create, (parent, name), add, reply);
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove_entry(request, Operation::Unlink, (parent, name), reply);
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        self.remove_entry(request, Operation::Rmdir, (parent, name), reply);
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
        if flags.contains(RenameFlags::RENAME_WHITEOUT) {
            return reply.error(self.volume.refuse("renameat2 with RENAME_WHITEOUT"));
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
            let renamed = allowed.and_then(|()| {
                let mut tree = locked(&volume.tree);
                match flags.contains(RenameFlags::RENAME_EXCHANGE) {
                    true => tree.exchange(from, to),
                    false => tree.rename(from, to, replace),
                }
            });
            reply_with_result(renamed, reply);
        });
    }

    fn open(&self, request: &Request, ino: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        // The name has been looked up, so the file must outlive a deletion during the wait.
        locked(&self.volume.tree).opened(ino.0);
        let path = self.path(ino);
        let flags = self.caching.open_flags();
        self.at_point(request, Operation::Open, path, move |volume, allowed| {
            if let Err(error) = allowed {
                locked(&volume.tree).closed(ino.0);
                return reply.error(error);
            }
            reply.opened(NO_HANDLE, flags);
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
        let flags = self.caching.open_flags();
        self.at_point(request, Operation::Create, path, move |volume, allowed| {
            let created = allowed.and_then(|()| {
                let number = volume.create(parent.0, &name, permissions(mode), owner)?;
                attributes(&locked(&volume.tree), number)
            });
            match created {
                Ok(found) => reply.created(&TTL, &found, GENERATION, NO_HANDLE, flags),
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
        open_flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let data = data.to_vec();
        let size = data.len() as u32;
        // O_SYNC and RWF_DSYNC set this bit too. A kernel that caches follows such a write with an
        // fsync of its own.
        let is_synchronous = open_flags.0 & libc::O_DSYNC != 0 && self.caching == Caching::None;
        let work = move |volume: &Arc<Volume>, allowed: Result<(), Errno>| {
            let written = allowed.and_then(|()| {
                let content = locked(&volume.tree).content(ino.0)?;
                let mark = volume.write(&content, offset, &data)?;
                Ok((content, mark))
            });
            match written {
                Ok((content, mark)) if is_synchronous => {
                    let volume = volume.clone();
                    thread::spawn(move || match volume.sync_write(&content, mark) {
                        Ok(()) => reply.written(size),
                        Err(error) => reply.error(error),
                    });
                }
                Ok(_) => reply.written(size),
                Err(error) => reply.error(error),
            }
        };
        // The kernel writes mapped pages back whenever it likes, even after a kill.
        match flags.contains(WriteFlags::FUSE_WRITE_CACHE) {
            true => work(&self.volume, Ok(())),
            false => self.at_point(request, Operation::Write, self.path(ino), work),
        }
    }

    fn fallocate(
        &self,
        request: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        let path = self.path(ino);
        self.at_point(request, Operation::Write, path, move |volume, allowed| {
            let range = offset..offset.saturating_add(length);
            let allocated = allowed.and_then(|()| volume.allocate(ino.0, range, mode));
            reply_with_result(allocated, reply);
        });
    }

    fn setxattr(
        &self,
        _: &Request,
        _: INodeNo,
        _: &OsStr,
        _: &[u8],
        _: i32,
        _: u32,
        reply: ReplyEmpty,
    ) {
        reply.error(self.volume.refuse("setxattr"));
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
        locked(&self.volume.tree).closed(ino.0);
        reply.ok();
    }

    fn fsync(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let path = self.path(ino);
        self.at_point(request, Operation::Fsync, path, move |volume, allowed| {
            let volume = volume.clone();
            // An fsync is slow, and must not block other requests.
            thread::spawn(move || {
                let content = allowed.and_then(|()| locked(&volume.tree).content(ino.0));
                reply_with_result(content.and_then(|content| volume.sync(&content)), reply);
            });
        });
    }

    fn fsyncdir(&self, request: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        let path = self.path(ino);
        self.at_point(request, Operation::Fsync, path, move |volume, allowed| {
            reply_with_result(allowed.and_then(|()| volume.sync_dir(ino.0)), reply);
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
        let tree = locked(&self.volume.tree);
        let names = match tree.names(ino.0) {
            Ok(names) => names,
            Err(error) => return reply.error(error),
        };
        // An entry's offset follows from its name, so it is stable if others are removed during a
        // listing. The kernel resolves `..` itself, including above the root.
        let dots = [(0, ino.0, OsStr::new(".")), (1, ROOT, OsStr::new(".."))];
        let named = names
            .iter()
            .map(|(name, number)| (place_in_listing(name), *number, name.as_os_str()));
        let mut entries: Vec<_> = dots.into_iter().chain(named).collect();
        entries.retain(|(place, ..)| *place >= offset);
        entries.sort_unstable();
        for (place, number, name) in entries {
            let kind = tree
                .node(number)
                .map_or(FileType::RegularFile, Node::file_type);
            if reply.add(INodeNo(number), place + 1, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        let (all, free) = match self.volume.room() {
            Ok(room) => room,
            Err(error) => return reply.error(error.into()),
        };
        let blocks = |bytes: u64| bytes / u64::from(BLOCK);
        let (all, free) = (blocks(all), blocks(free));
        reply.statfs(all, free, free, 0, 0, BLOCK, NAME_MAX, BLOCK);
    }
}
