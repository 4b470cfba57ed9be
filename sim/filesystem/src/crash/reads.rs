//! Lets one run of a check stand for all states that differ only in what that run did not read.
//!
//! A simulated check is deterministic. In a state in which each of its reads has the same result, it
//! therefore makes the same reads and ends in the same way. What it reads next may depend on what it
//! has found, so the known runs form a decision tree.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::Xxh3;

use crate::inode::{Dentry, InodeNumber, ROOT};
use crate::recording::{Recording, Step};
use crate::tree::Tree;

/// A way in which a program learns about the files that it started with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Read {
    /// A lookup, whether or not it finds anything. It stands for any later access to the inode,
    /// except to the entries of a directory.
    Entry(Dentry),
    /// The names and the types of a directory's entries, or whether it has any.
    Listing(InodeNumber),
    /// The free space.
    Space,
}

/// The distinct reads of a run, in order.
#[derive(Debug, Default)]
pub struct Reads {
    in_order: Vec<Read>,
    all: BTreeSet<Read>,
}

impl Reads {
    /// Adds a read, unless it is a repetition.
    pub fn add(&mut self, read: Read) {
        if self.all.insert(read.clone()) {
            self.in_order.push(read);
        }
    }
}

/// Identifies a node of the decision tree: a hash of the results of the reads that lead to it.
type NodeKey = u128;

enum Node<T> {
    Ask(Read),
    Answer(Box<T>),
}

/// The results of a check in the crash states of one recording. Inode numbers and automatic
/// timestamps do not tell states apart.
pub struct CheckResults<'a, T> {
    base: &'a Tree,
    /// The inodes of `base` that are not the same in every state.
    changed: BTreeSet<InodeNumber>,
    nodes: BTreeMap<NodeKey, Node<T>>,
}

impl<'a, T> CheckResults<'a, T> {
    /// Without any result.
    pub fn new(recording: &'a Recording) -> Self {
        let mut changed = BTreeSet::new();
        for step in &recording.steps {
            match step {
                Step::Operation(operation, _) => changed.extend(operation.inodes()),
                Step::NewInode { name: Some(dentry), .. } => _ = changed.insert(dentry.directory),
                _ => {}
            }
        }
        CheckResults { base: &recording.base, changed, nodes: BTreeMap::new() }
    }

    /// The result of a run that cannot tell its state from this one.
    pub fn get(&self, tree: &Tree, has_exited: bool) -> Option<&T> {
        match self.nodes.get(&self.descend(tree, has_exited, |_| {}))? {
            Node::Answer(result) => Some(result),
            Node::Ask(_) => unreachable!("a descent goes past every question"),
        }
    }

    /// Adds the result of a run that started in `tree`, for which there must be none yet.
    pub fn insert(&mut self, tree: &Tree, has_exited: bool, mut reads: Reads, result: T) {
        let mut key = self.descend(tree, has_exited, |asked| _ = reads.all.remove(asked));
        assert!(!self.nodes.contains_key(&key), "the state has no result yet");
        for read in reads.in_order {
            if reads.all.contains(&read) && self.can_differ(&read, tree) {
                let next = next_key(key, &read, tree);
                self.nodes.insert(key, Node::Ask(read));
                key = next;
            }
        }
        self.nodes.insert(key, Node::Answer(Box::new(result)));
    }

    /// All results.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.nodes.values().filter_map(|node| match node {
            Node::Answer(result) => Some(&**result),
            Node::Ask(_) => None,
        })
    }

    /// Answers questions until it reaches a result, or a node that does not exist.
    fn descend(&self, tree: &Tree, has_exited: bool, mut on_ask: impl FnMut(&Read)) -> NodeKey {
        // Nothing shows whether a check reads its environment, and no lookup leads to the root.
        let mut hasher = Xxh3::with_seed(has_exited.into());
        tree[ROOT].hash_into(&mut hasher);
        let mut key = hasher.digest128();
        while let Some(Node::Ask(read)) = self.nodes.get(&key) {
            on_ask(read);
            key = next_key(key, read, tree);
        }
        key
    }

    /// Whether `read` can have another result in another state. Only those are stored, or a check
    /// that reads a large project would cost its size for each state.
    fn can_differ(&self, read: &Read, tree: &Tree) -> bool {
        let (directory, in_base) = match read {
            Read::Entry(dentry) => (dentry.directory, self.base.lookup(dentry)),
            Read::Listing(directory) => (*directory, self.base.get(*directory).map(|_| *directory)),
            Read::Space => return true,
        };
        // A directory that is not in `tree` was made by the check.
        tree.get(directory).is_some() && in_base.is_none_or(|inode| self.changed.contains(&inode))
    }
}

/// The child of the node `key` for the result that `read` has in `tree`.
fn next_key(key: NodeKey, read: &Read, tree: &Tree) -> NodeKey {
    let mut hasher = Xxh3::new();
    hasher.update(&key.to_le_bytes());
    match read {
        Read::Entry(dentry) => {
            if let Some(number) = tree.lookup(dentry) {
                tree[number].hash_into(&mut hasher);
                let link_count = tree.link_count(number);
                hasher.update(&link_count.to_le_bytes());
                // Later reads name a directory by its number, and a write shows through hard links.
                if link_count > 1 {
                    hasher.update(&number.to_le_bytes());
                }
            }
        }
        Read::Listing(directory) => {
            for (name, child) in tree.get(*directory).into_iter().flat_map(|it| it.entries()) {
                hasher.update(name.as_encoded_bytes());
                hasher.update(&[0, tree[child].file_type() as u8]);
            }
        }
        Read::Space => hasher.update(&tree.allocated_bytes().to_le_bytes()),
    }
    hasher.digest128()
}
