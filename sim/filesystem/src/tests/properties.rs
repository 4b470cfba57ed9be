//! What holds for every script, crash model and power loss.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use util::invariants::SelfCheck;

use super::{read_inode, rng, run_command, run_script};
use crate::crash::CrashStates;
use crate::{CrashModel, FileSystem, InodeNumber, Loss, ROOT, SyncScope, Tree};

const BEFORE: &str = "create a; write a 0 9000; mkdir d; create d/a; mkdir e";

fn commands() -> impl Strategy<Value = Vec<String>> {
    let path = || {
        prop::sample::select(&["a", "a", "a", "b", "d", "e", "d/a", "d/a", "d/e", "e/d", "e/a"][..])
    };
    let number = || prop_oneof![1..12_000u64, (1..20u64).prop_map(|sectors| 512 * sectors)];
    let words = |words: &'static [&'static str]| prop::sample::select(words);
    let command = prop_oneof![
        3 => (words(&["create", "create", "mkdir", "remove", "chmod", "close"]), path())
            .prop_map(|(word, path)| format!("{word} {path}")),
        3 => (words(&["rename", "rename", "link", "exchange"]), path(), path())
            .prop_map(|(word, from, to)| format!("{word} {from} {to}")),
        6 => (words(&["write", "write", "write", "write", "allocate", "punch", "msync"]), path(), number(), number())
            .prop_map(|(word, path, offset, len)| format!("{word} {path} {} {len}", offset / 2 * 2)),
        1 => (path(), prop_oneof![Just(0), number()]).prop_map(|(path, size)| format!("truncate {path} {size}")),
        1 => (words(&["fsync", "fdatasync"]), path()).prop_map(|(word, path)| format!("{word} {path}")),
        1 => words(&["fsync /", "commit", "print x"]).prop_map(String::from),
    ];
    prop::collection::vec(command, 0..40)
}

fn models() -> impl Strategy<Value = CrashModel> {
    prop::sample::select(CrashModel::ALL.to_vec())
}

/// Runs `commands`, of which those that fail do nothing. Each write stores a distinct byte.
fn run(
    model: CrashModel,
    commands: &[String],
    mut after_each: impl FnMut(&FileSystem, &str),
) -> FileSystem {
    let mut files = run_script(model, BEFORE, "");
    after_each(&files, "");
    for (command, byte) in commands.iter().zip(1..) {
        if run_command(&mut files, command, byte).is_ok() {
            after_each(&files, command);
        }
    }
    files
}

/// Some of the states that a power loss can leave now.
fn sample_states(files: &FileSystem, seed: u8) -> Vec<Tree> {
    let persistence = files.persistence().unwrap();
    let mut rng = rng(seed);
    (0..8).map(|_| persistence.state_after(&persistence.sample_loss(&mut rng))).collect()
}

fn regular_files(tree: &Tree) -> BTreeMap<InodeNumber, Vec<u8>> {
    tree.walk().filter_map(|(_, inode)| Some((inode, read_inode(tree, inode)?))).collect()
}

fn names(tree: &Tree) -> Vec<(std::path::PathBuf, InodeNumber)> {
    tree.walk().collect()
}

proptest! {
    #[test]
    fn losing_nothing_leaves_the_cached_state(model in models(), commands in commands()) {
        let mut files = run(model, &commands, |_, _| {});
        let cached = files.tree().fingerprint();
        prop_assert_eq!(files.after_power_loss(&Loss::default()).tree().fingerprint(), cached);
        let recording = files.recording_mut().unwrap();
        prop_assert_eq!(recording.state_without_loss(recording.end()).tree.fingerprint(), cached);
    }

    #[test]
    fn a_revert_in_place_equals_the_power_loss(model in models(), commands in commands(), seed: u8, holds: bool) {
        let mut files = run(model, &commands, |_, _| {});
        let before = files.tree().clone();
        let held: Vec<_> = names(&before).into_iter().map(|it| it.1).filter(|_| holds).collect();
        for inode in held.into_iter().filter(|it| !before[*it].is_directory()) {
            files.acquire(inode);
            files.note_mapped(inode);
        }
        let after = files.after_power_loss(&files.persistence().unwrap().sample_loss(&mut rng(seed)));
        files.revert_below(ROOT, &after);
        prop_assert_eq!(files.tree().fingerprint(), after.tree().fingerprint());
        for ((_, inode), (_, survivor)) in names(files.tree()).into_iter().zip(names(after.tree())) {
            let keeps_number = before.get(survivor).is_some_and(|it| it.is_directory() || !holds);
            prop_assert_eq!(inode == survivor, keeps_number);
            prop_assert_eq!(files.tree().link_count(inode), after.tree().link_count(survivor));
        }
        files.release_all();
        prop_assert_eq!(files.used_bytes(), after.used_bytes());
        prop_assert_eq!(files.durable_copy().tree().fingerprint(), after.tree().fingerprint());
    }

    #[test]
    fn a_spared_user_keeps_its_changes_and_its_open_files(
        model in models(), others in commands(), own in commands(), seed: u8, opens_all: bool
    ) {
        let mut files = run(model, &others, |_, _| {});
        if opens_all {
            names(files.tree()).into_iter().for_each(|(_, inode)| files.spare(0, inode));
        } else {
            files.complete_sync(&files.begin_sync(SyncScope::Everything));
            for command in &own {
                _ = files.change_as(Some(0), |files| run_command(files, command, b's'));
            }
        }
        let (old_names, old_files) = (names(files.tree()), regular_files(files.tree()));
        files.sync_spared(&[ROOT]);
        let after = files.after_power_loss(&files.persistence().unwrap().sample_loss(&mut rng(seed)));
        files.revert_below(ROOT, &after);
        let (new_names, new_files) = (names(files.tree()), regular_files(files.tree()));
        prop_assert!(old_files.iter().all(|(inode, data)| new_files.get(inode) == Some(data)));
        prop_assert!(old_names.iter().all(|it| new_names.contains(it)), "{old_names:?} became {new_names:?}");
        // The others' deletions may be undone.
        prop_assert!(opens_all || new_names == old_names, "{old_names:?} became {new_names:?}");
    }

    #[test]
    fn sync_leaves_nothing_to_lose(model in models(), commands in commands()) {
        let mut files = run(model, &commands, |_, _| {});
        files.complete_sync(&files.begin_sync(SyncScope::Everything));
        prop_assert!(files.persistence().unwrap().total_loss().is_empty());
        prop_assert_eq!(files.durable().fingerprint(), files.tree().fingerprint());
        let is_freed = |inode| files.tree().get(inode).is_some() || files.durable().get(inode).is_none();
        prop_assert!((0..100).all(is_freed));
    }

    /// Every size and every byte is one that the file has had since its last fsync. A byte that the
    /// file lacked at such a time may also be zero.
    #[test]
    fn a_file_has_nothing_older_than_its_last_fsync(model in models(), commands in commands(), seed: u8) {
        let mut versions = BTreeMap::<InodeNumber, Vec<Vec<u8>>>::new();
        let files = run(model, &commands, |files, command| {
            if let Some(("fsync" | "fdatasync", path)) = command.split_once(' ') {
                versions.remove(&files.tree().find(path.as_ref()).unwrap());
            }
            for (inode, data) in regular_files(files.tree()) {
                versions.entry(inode).or_default().push(data);
            }
        });
        for (inode, data) in sample_states(&files, seed).iter().flat_map(regular_files) {
            let mut versions = versions[&inode].clone();
            versions.dedup();
            prop_assert!(versions.iter().any(|version| version.len() <= data.len()));
            prop_assert!(versions.iter().any(|version| version.len() >= data.len()));
            for (offset, byte) in data.iter().enumerate() {
                let had_byte = |version: &Vec<u8>| version.get(offset).unwrap_or(&0) == byte;
                prop_assert!(versions.iter().any(had_byte), "inode {} has {} at {}", inode, byte, offset);
            }
        }
    }

    #[test]
    fn ext4_leaves_the_names_of_some_moment_since_the_last_commit(commands in commands(), seed: u8) {
        let mut moments = Vec::new();
        let files = run(CrashModel::Ext4, &commands, |files, command| {
            if matches!(command, "commit" | "fsync /") {
                moments.clear();
            }
            moments.push(names(files.tree()));
        });
        for state in sample_states(&files, seed) {
            prop_assert!(moments.contains(&names(&state)));
        }
    }

    #[test]
    fn fsync_of_a_directory_persists_its_entries(model in models(), mut commands in commands(), seed: u8) {
        // A litmus test covers renames between directories.
        commands.retain(|command| model != CrashModel::Posix || !command.starts_with("rename") || !command.contains('/'));
        commands.push("fsync /".into());
        let files = run(model, &commands, |_, _| {});
        for state in sample_states(&files, seed) {
            prop_assert!(state[ROOT].entries().eq(files.tree()[ROOT].entries()));
        }
    }

    #[test]
    fn every_crash_state_can_be_mounted(model in models(), commands in commands(), seed: u8) {
        let mut files = run(model, &commands, |_, _| {});
        let mut states = sample_states(&files, seed);
        let enumerated = CrashStates::new(files.recording_mut().unwrap(), model, 40, rng(seed));
        states.extend(enumerated.map(|(_, state)| state.tree));
        for state in states {
            let mut name_counts = BTreeMap::<InodeNumber, u32>::new();
            state.walk().take(1000).for_each(|(_, inode)| *name_counts.entry(inode).or_default() += 1);
            let allocated: u64 = name_counts.keys().map(|inode| state[*inode].allocated_bytes()).sum();
            prop_assert_eq!(allocated + state[ROOT].allocated_bytes(), state.allocated_bytes());
            for (inode, count) in name_counts {
                prop_assert_eq!(count, if state[inode].is_directory() { 1 } else { state.link_count(inode) });
            }
        }
    }

    #[test]
    fn every_power_loss_keeps_the_invariants(model in models(), mut commands in commands(), fails_at in 0..80usize, seed: u8) {
        if fails_at < commands.len() {
            commands.insert(fails_at, "failed_fsync d/a".into());
        }
        let mut rng = rng(seed);
        SelfCheck::THOROUGH.apply(|| run(model, &commands, |files, _| {
            files.after_power_loss(&files.persistence().unwrap().sample_loss(&mut rng));
        }));
    }

    #[test]
    fn a_sampled_loss_is_one_that_the_model_allows(model in models(), commands in commands(), seed: u8) {
        let files = run(model, &commands, |_, _| {});
        let persistence = files.persistence().unwrap();
        let loss = persistence.sample_loss(&mut rng(seed));
        prop_assert_eq!(persistence.complete(&loss), loss);
    }

    #[test]
    fn posix_allows_what_the_other_models_do(model in models(), mut commands in commands(), seed: u8) {
        // A commit of a hole takes a part out of earlier writes, so one loss would mean two things.
        commands.retain(|command| !command.starts_with("punch"));
        let mut files = run(model, &commands, |_, _| {});
        let persistence = files.persistence().unwrap().clone();
        let loss = persistence.sample_loss(&mut rng(seed));
        let recording = files.recording_mut().unwrap();
        let posix = recording.replay(CrashModel::Posix, recording.end());
        let state = posix.state_after(&posix.complete(&loss));
        prop_assert_eq!(state.fingerprint(), persistence.state_after(&loss).fingerprint());
    }

    #[test]
    fn enumeration_has_every_prefix(model in models(), commands in commands()) {
        let mut prefixes = BTreeSet::new();
        let mut files = run(model, &commands, |files, _| _ = prefixes.insert(files.tree().fingerprint()));
        let recording = files.recording_mut().unwrap();
        prefixes.remove(&recording.state_without_loss(0).tree.fingerprint());
        let mut states = CrashStates::new(recording, model, u64::MAX, rng(0));
        for (_, state) in states.by_ref() {
            prefixes.remove(&state.tree.fingerprint());
        }
        prop_assert_eq!(prefixes.len(), 0);
        prop_assert_eq!(states.visited_count(), states.candidate_count());
    }

    #[test]
    fn a_sample_has_as_many_candidates_as_the_limit_allows(commands in commands(), limit in 1..100u64) {
        let mut files = run(CrashModel::Ext4, &commands, |_, _| {});
        let mut states = CrashStates::new(files.recording_mut().unwrap(), CrashModel::Ext4, limit, rng(0));
        states.by_ref().for_each(drop);
        prop_assert_eq!(states.visited_count(), limit.min(states.candidate_count()));
    }
}
