//! The directory tree, with its current and its durable entries.
//!
//! A change is visible immediately. It becomes durable on writeback or when its directory is
//! synced; on an ordered disk, like ext4 and XFS, any fsync suffices. A power loss restores the
//! durable entries. A file is deleted when it has no entry of either kind and is not open.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

use fuser::{Errno, FileType};

use super::content::Content;

/// The inode number of the root directory.
pub const ROOT: u64 = 1;

const DEPTH_MAX: usize = 64;

type Names = BTreeMap<OsString, u64>;

/// The type and contents of an inode.
#[derive(Debug)]
pub enum Kind {
    Dir {
        now: Names,
        durable: Names,
    },
    File(Arc<Mutex<Content>>),
    Symlink(PathBuf),
    /// A named pipe or a socket, which the kernel serves by itself.
    Special(FileType),
}

/// An inode.
#[derive(Debug)]
pub struct Node {
    pub kind: Kind,
    pub mode: u16,
    pub owner: (u32, u32),
    pub made: SystemTime,
    opens: u32,
    /// The number of its current entries.
    entries: u32,
    /// The directory and the name that it was given last.
    entry: Option<(u64, OsString)>,
    /// For a directory, the time of its oldest change that is not durable.
    dirty: Option<Instant>,
}

impl Node {
    pub fn dir(mode: u16, owner: (u32, u32)) -> Self {
        let (now, durable) = (Names::new(), Names::new());
        Self::new(Kind::Dir { now, durable }, mode, owner)
    }

    pub fn file(content: Content, mode: u16, owner: (u32, u32)) -> Self {
        Self::new(Kind::File(Arc::new(Mutex::new(content))), mode, owner)
    }

    pub fn new(kind: Kind, mode: u16, owner: (u32, u32)) -> Self {
        let made = SystemTime::now();
        Self {
            kind,
            mode,
            owner,
            made,
            opens: 0,
            entries: 0,
            entry: None,
            dirty: None,
        }
    }

    pub fn is_dir(&self) -> bool {
        matches!(self.kind, Kind::Dir { .. })
    }

    pub fn file_type(&self) -> FileType {
        match self.kind {
            Kind::Dir { .. } => FileType::Directory,
            Kind::File(_) => FileType::RegularFile,
            Kind::Symlink(_) => FileType::Symlink,
            Kind::Special(kind) => kind,
        }
    }

    /// Makes a directory's current entries durable.
    fn names_synced(&mut self) {
        let has_changed = self.dirty.take().is_some();
        if has_changed && let Kind::Dir { now, durable } = &mut self.kind {
            durable.clone_from(now);
        }
    }
}

/// All inodes, by number.
#[derive(Debug)]
pub struct Tree {
    nodes: BTreeMap<u64, Node>,
    next: u64,
    /// Whether any fsync makes all directory entries durable.
    ordered: bool,
}

impl Tree {
    pub fn new(ordered: bool, owner: (u32, u32)) -> Self {
        Self {
            nodes: BTreeMap::from([(ROOT, Node::dir(0o777, owner))]),
            next: ROOT + 1,
            ordered,
        }
    }

    pub fn node(&self, number: u64) -> Result<&Node, Errno> {
        self.nodes.get(&number).ok_or(Errno::ENOENT)
    }

    pub fn node_mut(&mut self, number: u64) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(&number).ok_or(Errno::ENOENT)
    }

    pub fn content(&self, number: u64) -> Result<Arc<Mutex<Content>>, Errno> {
        match &self.node(number)?.kind {
            Kind::File(content) => Ok(content.clone()),
            Kind::Dir { .. } => Err(Errno::EISDIR),
            Kind::Symlink(_) | Kind::Special(_) => Err(Errno::EINVAL),
        }
    }

    /// The link count of an inode. A directory is also named by its `.` and its children's `..`.
    pub fn links(&self, number: u64) -> u32 {
        let Ok(node) = self.node(number) else {
            return 0;
        };
        match &node.kind {
            Kind::Dir { now, .. } if node.entries > 0 || number == ROOT => {
                let is_dir = |child: &&u64| self.node(**child).is_ok_and(Node::is_dir);
                2 + now.values().filter(is_dir).count() as u32
            }
            _ => node.entries,
        }
    }

    /// Every linked file, with its name.
    pub fn files(&self) -> Vec<(OsString, Arc<Mutex<Content>>)> {
        let mut found = Vec::new();
        for node in self.nodes.values() {
            let Kind::Dir { now, .. } = &node.kind else {
                continue;
            };
            for (name, number) in now {
                if let Ok(content) = self.content(*number) {
                    found.push((name.clone(), content));
                }
            }
        }
        found
    }

    /// All inode numbers.
    pub fn numbers(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The content of every file, with its number.
    pub fn contents(&self) -> impl Iterator<Item = (u64, Arc<Mutex<Content>>)> {
        let content = move |number: &u64| Some((*number, self.content(*number).ok()?));
        self.nodes.keys().filter_map(content)
    }

    pub fn names(&self, dir: u64) -> Result<&Names, Errno> {
        match &self.node(dir)?.kind {
            Kind::Dir { now, .. } => Ok(now),
            _ => Err(Errno::ENOTDIR),
        }
    }

    fn names_mut(&mut self, dir: u64) -> Result<&mut Names, Errno> {
        let node = self.node_mut(dir)?;
        match &mut node.kind {
            Kind::Dir { now, .. } => {
                node.dirty.get_or_insert_with(Instant::now);
                Ok(now)
            }
            _ => Err(Errno::ENOTDIR),
        }
    }

    pub fn find(&self, dir: u64, name: &OsStr) -> Result<u64, Errno> {
        self.names(dir)?.get(name).copied().ok_or(Errno::ENOENT)
    }

    /// The path of an inode from the root. A deleted file keeps its last name.
    pub fn path(&self, number: u64) -> PathBuf {
        let entry_of = |number: u64| self.nodes.get(&number)?.entry.as_ref();
        let entries = std::iter::successors(entry_of(number), |(dir, _)| entry_of(*dir));
        // After a power loss, the entries of two directories may name each other.
        let names = Vec::from_iter(entries.take(DEPTH_MAX).map(|(_, name)| name));
        let mut path = PathBuf::from("/");
        path.extend(names.into_iter().rev());
        path
    }

    /// The next inode number.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Sets or removes an entry, and keeps the link counts.
    fn set_entry(&mut self, dir: u64, name: &OsStr, number: Option<u64>) -> Result<(), Errno> {
        let names = self.names_mut(dir)?;
        let replaced = match number {
            Some(number) => names.insert(name.to_owned(), number),
            None => names.remove(name),
        };
        if let Some(replaced) = replaced {
            self.node_mut(replaced)?.entries -= 1;
        }
        if let Some(number) = number {
            let node = self.node_mut(number)?;
            node.entries += 1;
            node.entry = Some((dir, name.to_owned()));
        }
        Ok(())
    }

    pub fn add(&mut self, dir: u64, name: &OsStr, node: Node) -> Result<u64, Errno> {
        let number = self.next;
        self.next += 1;
        // If it gets no entry, the next sweep removes it.
        self.nodes.insert(number, node);
        self.link(number, dir, name)?;
        Ok(number)
    }

    /// Gives an inode a further name.
    pub fn link(&mut self, number: u64, dir: u64, name: &OsStr) -> Result<(), Errno> {
        self.node(number)?;
        if self.names(dir)?.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        self.set_entry(dir, name, Some(number))
    }

    pub fn remove(&mut self, dir: u64, name: &OsStr, is_dir: bool) -> Result<(), Errno> {
        let number = self.find(dir, name)?;
        match (&self.node(number)?.kind, is_dir) {
            (Kind::Dir { now, .. }, true) if !now.is_empty() => Err(Errno::ENOTEMPTY),
            (Kind::Dir { .. }, false) => Err(Errno::EISDIR),
            (Kind::Dir { .. }, true) | (_, false) => self.set_entry(dir, name, None),
            (_, true) => Err(Errno::ENOTDIR),
        }
    }

    pub fn rename(
        &mut self,
        (dir, name): (u64, &OsStr),
        (to_dir, to_name): (u64, &OsStr),
        replace: bool,
    ) -> Result<(), Errno> {
        let number = self.find(dir, name)?;
        if let Ok(there) = self.find(to_dir, to_name) {
            if !replace {
                return Err(Errno::EEXIST);
            }
            if there == number {
                return Ok(());
            }
            if self.names(there).is_ok_and(|names| !names.is_empty()) {
                return Err(Errno::ENOTEMPTY);
            }
        }
        self.set_entry(to_dir, to_name, Some(number))?;
        self.set_entry(dir, name, None)
    }

    /// Swaps what two names refer to.
    pub fn exchange(
        &mut self,
        (dir, name): (u64, &OsStr),
        (other_dir, other_name): (u64, &OsStr),
    ) -> Result<(), Errno> {
        let number = self.find(dir, name)?;
        let other = self.find(other_dir, other_name)?;
        self.set_entry(dir, name, Some(other))?;
        self.set_entry(other_dir, other_name, Some(number))
    }

    pub fn opened(&mut self, number: u64) {
        if let Ok(node) = self.node_mut(number) {
            node.opens += 1;
        }
    }

    pub fn closed(&mut self, number: u64) {
        if let Ok(node) = self.node_mut(number) {
            node.opens = node.opens.saturating_sub(1);
        }
    }

    /// Handles an fsync of a directory.
    pub fn dir_synced(&mut self, dir: u64) -> Result<(), Errno> {
        if self.ordered {
            self.all_synced();
            return Ok(());
        }
        self.node_mut(dir)?.names_synced();
        Ok(())
    }

    /// Handles an fsync of a file.
    pub fn file_synced(&mut self) {
        if self.ordered {
            self.all_synced();
        }
    }

    /// A directory with a change from before that time that is still not durable.
    pub fn dir_changed_before(&self, time: Instant) -> Option<u64> {
        let is_such = |node: &Node| match &node.kind {
            Kind::Dir { now, durable } => now != durable && node.dirty.is_some_and(|at| at < time),
            _ => false,
        };
        let found = self.nodes.iter().find(|(_, node)| is_such(node));
        found.map(|(number, _)| *number)
    }

    pub fn is_ordered(&self) -> bool {
        self.ordered
    }

    pub fn all_synced(&mut self) {
        self.nodes.values_mut().for_each(Node::names_synced);
    }

    /// Periodic writeback of directories whose changes are at least `expire` old. On an ordered
    /// disk, one such directory causes all to be written.
    pub fn write_back(&mut self, now: Instant, expire: Duration) {
        let waited = |since| now.saturating_duration_since(since) >= expire;
        let old = |node: &Node| node.dirty.is_some_and(waited);
        if self.ordered && self.nodes.values().any(old) {
            return self.all_synced();
        }
        let expired = self.nodes.values_mut().filter(|node| old(node));
        expired.for_each(Node::names_synced);
    }

    /// Simulates a power loss. Returns the number of entries that were added or removed by it.
    pub fn lose(&mut self) -> u64 {
        let mut lost = 0;
        let mut entries = Vec::new();
        for (&dir, node) in &mut self.nodes {
            (node.opens, node.entries, node.dirty) = (0, 0, None);
            if let Kind::Dir { now, durable } = &mut node.kind {
                let (now_set, old): (BTreeSet<_>, BTreeSet<_>) =
                    (now.iter().collect(), durable.iter().collect());
                lost += now_set.symmetric_difference(&old).count() as u64;
                *now = durable.clone();
                entries.extend(now.iter().map(|(name, &child)| (child, dir, name.clone())));
            }
        }
        for (child, dir, name) in entries {
            if let Some(node) = self.nodes.get_mut(&child) {
                node.entries += 1;
                node.entry = Some((dir, name));
            }
        }
        lost
    }

    /// Removes inodes that are neither linked nor open. Returns the numbers of the removed files.
    pub fn sweep(&mut self) -> Vec<u64> {
        let mut reached = BTreeSet::new();
        let mut left = vec![ROOT];
        let open = self.nodes.iter().filter(|(_, node)| node.opens > 0);
        left.extend(open.map(|(number, _)| *number));
        while let Some(number) = left.pop() {
            if !reached.insert(number) {
                continue;
            }
            if let Some(Kind::Dir { now, durable }) = self.nodes.get(&number).map(|n| &n.kind) {
                left.extend(now.values().chain(durable.values()));
            }
        }
        let mut gone = self.numbers();
        gone.retain(|number| !reached.contains(number));
        let mut files = Vec::new();
        for number in gone {
            match self.nodes.remove(&number).map(|node| node.kind) {
                Some(Kind::File(_)) => files.push(number),
                // After a power loss, a directory that is gone may still name a file that is not.
                Some(Kind::Dir { now, .. }) => {
                    for child in now.into_values() {
                        if let Ok(node) = self.node_mut(child) {
                            node.entries -= 1;
                        }
                    }
                }
                _ => {}
            }
        }
        files
    }
}

#[cfg(test)]
mod tests;
