//! The simulated directory tree, both as the next lookup sees it and as it is on stable storage.

use std::collections::{BTreeMap, BTreeSet};

use ringmain_shard::event::FileError;

use super::{EEXIST, EISDIR, ENOENT, ENOTDIR, Inode};
use crate::random::Random;

/// All directory entries.
#[derive(Clone, Debug)]
pub(super) struct Names {
    /// Every directory that has ever existed, starting with the root. A directory that is recreated under the same name is a new one.
    directories: Vec<Directory>,
}

#[derive(Clone, Debug, Default)]
struct Directory {
    cached: BTreeMap<String, Node>,
    durable: BTreeMap<String, Node>,
}

/// The entries that a started directory sync will make durable.
#[derive(Debug)]
pub(crate) struct UnsyncedNames {
    position: usize,
    names: BTreeMap<String, Node>,
}

/// The target of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Node {
    File(Inode),
    /// A directory, identified by its index.
    Directory(usize),
}

impl Default for Names {
    fn default() -> Self {
        Self { directories: vec![Directory::default()] }
    }
}

impl Names {
    /// Returns the names in a directory, or none if it does not exist.
    pub(super) fn list(&self, path: &str) -> Vec<String> {
        let directory = self.directory(path).map(|index| &self.directories[index]);
        directory.into_iter().flat_map(|directory| directory.cached.keys().cloned()).collect()
    }

    /// Returns the file at `path`.
    pub(super) fn find(&self, path: &str) -> Option<Inode> {
        match self.node(path)? {
            Node::File(inode) => Some(inode),
            Node::Directory(_) => None,
        }
    }

    /// Returns all paths of a file.
    pub(super) fn paths_of(&self, inode: Inode) -> Vec<String> {
        let (mut paths, mut left) = (Vec::new(), vec![(String::new(), 0)]);
        while let Some((path, index)) = left.pop() {
            for (name, node) in &self.directories[index].cached {
                match *node {
                    Node::File(found) if found == inode => paths.push(format!("{path}{name}")),
                    Node::File(_) => {}
                    Node::Directory(below) => left.push((format!("{path}{name}/"), below)),
                }
            }
        }
        paths
    }

    /// Returns whether a directory exists at `path`.
    pub(super) fn has_directory(&self, path: &str) -> bool {
        self.directory(path).is_some()
    }

    /// Adds an entry for a created file.
    pub(super) fn add_file(&mut self, path: &str, inode: Inode) -> Result<(), FileError> {
        self.add(path, Node::File(inode))
    }

    /// Creates a directory.
    pub(super) fn create_directory(&mut self, path: &str) -> Result<(), FileError> {
        self.add(path, Node::Directory(self.directories.len()))?;
        self.directories.push(Directory::default());
        Ok(())
    }

    /// Removes a file's entry.
    pub(super) fn remove(&mut self, path: &str) -> Result<(), FileError> {
        match self.node(path) {
            None => Err(FileError::Failed(ENOENT)),
            Some(Node::Directory(_)) => Err(FileError::Failed(EISDIR)),
            Some(Node::File(_)) => self.take(path),
        }
    }

    /// Renames a file to an unused name.
    pub(super) fn rename(&mut self, from: &str, to: &str) -> Result<(), FileError> {
        let inode = self.find(from).ok_or(FileError::Failed(ENOENT))?;
        self.add_file(to, inode)?;
        self.take(from)
    }

    /// Removes an empty directory's entry.
    pub(super) fn remove_directory(&mut self, path: &str) -> Result<(), FileError> {
        match self.node(path) {
            None => Err(FileError::Failed(ENOENT)),
            Some(Node::File(_)) => Err(FileError::Failed(ENOTDIR)),
            Some(Node::Directory(index)) if !self.directories[index].cached.is_empty() => {
                Err(FileError::NotEmpty)
            }
            Some(Node::Directory(_)) => self.take(path),
        }
    }

    /// Returns the entries that a directory sync started now would make durable.
    pub(super) fn unsynced(&self, path: &str) -> Result<UnsyncedNames, FileError> {
        let position = self.directory(path).ok_or(FileError::Failed(ENOENT))?;
        Ok(UnsyncedNames { position, names: self.directories[position].cached.clone() })
    }

    /// Completes a directory sync. It may miss entries that changed after it started.
    pub(super) fn finish_sync(&mut self, unsynced: &UnsyncedNames) {
        let Directory { cached, durable } = &mut self.directories[unsynced.position];
        let stays = |name: &str| unsynced.names.get(name) == cached.get(name);
        durable.retain(|name, _| cached.contains_key(name) || !stays(name));
        let stayed = cached.iter().filter(|(name, _)| stays(name));
        durable.extend(stayed.map(|(name, node)| (name.clone(), *node)));
    }

    /// Handles a power loss: each non-durable entry ends up in its old or its new state. Losing a directory's entry loses all its contents.
    pub(super) fn handle_power_loss(&mut self, random: &mut Random) {
        self.settle(0, random);
    }

    fn settle(&mut self, index: usize, random: &mut Random) {
        let Directory { cached, durable } = core::mem::take(&mut self.directories[index]);
        let names: BTreeSet<&String> = cached.keys().chain(durable.keys()).collect();
        let mut left = BTreeMap::new();
        for name in names {
            let (after, before) = (cached.get(name), durable.get(name));
            let kept = if after == before || random.chance(500) { before } else { after };
            let Some(&node) = kept else { continue };
            if let Node::Directory(below) = node {
                self.settle(below, random);
            }
            left.insert(name.clone(), node);
        }
        self.directories[index] = Directory { cached: left.clone(), durable: left };
    }

    fn add(&mut self, path: &str, node: Node) -> Result<(), FileError> {
        let (parent, name) = split(path);
        let index = self.directory(parent).ok_or(FileError::Failed(ENOENT))?;
        let names = &mut self.directories[index].cached;
        if names.contains_key(name) {
            return Err(FileError::Failed(EEXIST));
        }
        names.insert(name.to_owned(), node);
        Ok(())
    }

    fn take(&mut self, path: &str) -> Result<(), FileError> {
        let (parent, name) = split(path);
        let index = self.directory(parent).ok_or(FileError::Failed(ENOENT))?;
        self.directories[index].cached.remove(name);
        Ok(())
    }

    fn node(&self, path: &str) -> Option<Node> {
        let (parent, name) = split(path);
        self.directories[self.directory(parent)?].cached.get(name).copied()
    }

    /// Returns the directory at `path`. The root's path is empty.
    fn directory(&self, path: &str) -> Option<usize> {
        path.split('/').filter(|part| !part.is_empty()).try_fold(0, |index, part| {
            match self.directories[index].cached.get(part)? {
                Node::File(_) => None,
                Node::Directory(below) => Some(*below),
            }
        })
    }
}

/// Splits a path into its directory and its last component.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}
