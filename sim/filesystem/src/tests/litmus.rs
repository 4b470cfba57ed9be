//! Each test names a state after a short script, and the crash models that can leave it. Together
//! they are the table in `sim/docs/file-system.md`.

use super::{NEW, OLD, read, rng, run_command, run_script};
use crate::crash::CrashStates;
use crate::{CrashModel, Persistence, ROOT, Tree};

/// Asserts that exactly the models `expected` can leave a state with `property`, at the end of
/// `script`, both by sampling and by enumeration.
#[track_caller]
fn assert_possible_under(
    expected: &str,
    before: &str,
    script: &str,
    property: impl Fn(&Tree) -> bool,
) {
    let mut by_sampling = Vec::new();
    let mut by_enumeration = Vec::new();
    for model in CrashModel::ALL {
        let mut files = run_script(model, before, &format!("{script}; print end"));
        let persistence = files.persistence().unwrap().clone();
        let mut rng = rng(1);
        if (0..1000).any(|_| property(&persistence.state_after(&persistence.sample_loss(&mut rng))))
        {
            by_sampling.push(model.word());
        }
        // A write is torn only by a power loss right after it.
        let ends_with_write = script.rsplit("; ").next().unwrap().starts_with("write");
        let recording = files.recording_mut().unwrap();
        let first_point = recording.end() - usize::from(ends_with_write);
        let mut states = CrashStates::new(recording, model, u64::MAX, rng);
        if states.any(|(candidate, state)| candidate.point >= first_point && property(&state.tree))
        {
            by_enumeration.push(model.word());
        }
    }
    assert_eq!(by_sampling.join(" "), expected, "sampling of: {script}");
    assert_eq!(by_enumeration.join(" "), expected, "enumeration of: {script}");
}

const ALL: &str = "ext4 btrfs posix";
const NONE: &str = "";
/// A durable file of three pages.
const FILE_A: &str = "create a; write a 0 12288";

fn exists(tree: &Tree, path: &str) -> bool {
    tree.find(path.as_ref()).is_some()
}

fn byte_at(tree: &Tree, path: &str, offset: usize) -> Option<u8> {
    read(tree, path)?.get(offset).copied()
}

#[test]
fn appends_keep_a_prefix_except_under_posix() {
    let has_zeros = |tree: &Tree| read(tree, "a").unwrap().contains(&0);
    assert_possible_under("posix", "create a", "write a 0 5000; write a 5000 5000", has_zeros);
    let is_partial = |tree: &Tree| read(tree, "a").unwrap().len() == 4096;
    assert_possible_under(ALL, "create a", "write a 0 8192", is_partial);
}

#[test]
fn overwrites_persist_in_any_order() {
    let is_reordered =
        |tree: &Tree| byte_at(tree, "a", 0) == Some(OLD) && byte_at(tree, "a", 8192) == Some(NEW);
    assert_possible_under(ALL, FILE_A, "write a 0 10; write a 8192 10", is_reordered);
    let lacks_middle = |tree: &Tree| {
        [0, 4096, 12287].map(|at| byte_at(tree, "a", at)) == [NEW, OLD, NEW].map(Some)
    };
    assert_possible_under(ALL, FILE_A, "write a 0 12288", lacks_middle);
}

#[test]
fn a_sector_is_atomic_and_a_page_only_under_btrfs() {
    let differ =
        |first, second| move |tree: &Tree| byte_at(tree, "a", first) != byte_at(tree, "a", second);
    assert_possible_under(NONE, FILE_A, "write a 0 8192", differ(0, 511));
    assert_possible_under("ext4 posix", FILE_A, "write a 0 4096", differ(511, 512));
    assert_possible_under(ALL, FILE_A, "write a 0 8192", differ(0, 8191));
}

#[test]
fn a_sector_never_has_a_later_write_without_an_earlier_one() {
    let is_reordered =
        |tree: &Tree| byte_at(tree, "a", 0) == Some(OLD) && byte_at(tree, "a", 100) == Some(NEW);
    assert_possible_under(NONE, FILE_A, "write a 0 10; write a 100 10", is_reordered);
}

#[test]
fn a_new_block_has_every_earlier_write_except_under_posix() {
    let is_reordered =
        |tree: &Tree| byte_at(tree, "a", 0) == Some(0) && byte_at(tree, "a", 1024) == Some(NEW);
    assert_possible_under(
        "posix",
        "create a; truncate a 8192",
        "write a 0 1; write a 1024 1",
        is_reordered,
    );
}

#[test]
fn only_ext4_orders_directory_operations() {
    let is_reordered = |tree: &Tree| !exists(tree, "a") && exists(tree, "b");
    assert_possible_under("btrfs posix", "", "create a; create b", is_reordered);
}

#[test]
fn a_rename_is_atomic() {
    let is_half_done = |tree: &Tree| exists(tree, "a") == exists(tree, "d/b");
    assert_possible_under(NONE, "create a; mkdir d", "rename a d/b", is_half_done);
}

#[test]
fn fsync_of_a_new_file_persists_its_path_except_under_posix() {
    let script = "mkdir d; create d/a; write d/a 0 10; fsync d/a";
    assert_possible_under("posix", "", script, |tree| !exists(tree, "d/a"));
}

#[test]
fn fsync_of_a_directory_covers_other_directories_only_under_ext4() {
    let script = "create d/a; create e/a; fsync e";
    assert_possible_under("btrfs posix", "mkdir d; mkdir e", script, |tree| !exists(tree, "d/a"));
    assert_possible_under(NONE, "mkdir d; mkdir e", script, |tree| !exists(tree, "e/a"));
}

#[test]
fn under_posix_a_rename_needs_an_fsync_of_its_destination() {
    assert_possible_under("posix", "create a; mkdir d", "rename a d/a; fsync /", |tree| {
        exists(tree, "a")
    });
    assert_possible_under(NONE, "create a; mkdir d", "rename a d/a; fsync d", |tree| {
        exists(tree, "a")
    });
}

#[test]
fn no_sync_of_metadata_or_of_another_file_covers_data() {
    for sync in ["fsync /", "commit", "fsync b"] {
        let script = format!("create a; write a 0 10; create b; write b 0 10; {sync}");
        assert_possible_under(ALL, "", &script, |tree| byte_at(tree, "a", 0).is_none());
    }
}

#[test]
fn ext4_orders_only_the_size_before_a_rename_over_a_file() {
    let script = "create t; write t 0 10; rename t a; fsync /";
    let is_empty = |tree: &Tree| read(tree, "a") == Some(Vec::new());
    let is_zeros = |tree: &Tree| read(tree, "a") == Some(vec![0; 10]);
    let lacks_data = |tree: &Tree| read(tree, "a") != Some(vec![NEW; 10]);
    assert_possible_under(ALL, FILE_A, script, lacks_data);
    assert_possible_under("btrfs posix", FILE_A, script, is_empty);
    assert_possible_under(ALL, "", script, is_empty);
    let mut files = run_script(CrashModel::Ext4, FILE_A, script);
    assert!(is_zeros(files.durable_copy().tree()));
    assert!(files.persistence().unwrap().has_pending_metadata(), "a commit is due");
    run_command(&mut files, "commit", NEW).unwrap();
    assert!(!lacks_data(files.durable_copy().tree()) && !files.has_unsynced());
    let synced = "create t; write t 0 10; fsync t; rename t a; fsync /";
    assert_possible_under(NONE, FILE_A, synced, lacks_data);
}

#[test]
fn ext4_writes_a_truncated_and_closed_file_by_the_periodic_commit() {
    let script = "truncate a 0; write a 0 10; close a";
    let lacks_data = |tree: &Tree| read(tree, "a") != Some(vec![NEW; 10]);
    assert_possible_under(ALL, FILE_A, &format!("{script}; fsync /"), lacks_data);
    assert_possible_under("btrfs posix", FILE_A, &format!("{script}; commit"), lacks_data);
}

#[test]
fn a_commit_exposes_the_size_of_an_append_within_the_last_block_on_ext4() {
    let has_zeros = |tree: &Tree| read(tree, "a").unwrap().contains(&0);
    let is_sampled = |script| {
        let files = run_script(CrashModel::Ext4, "create a; write a 0 10", script);
        let persistence = files.persistence().unwrap();
        let mut rng = rng(1);
        [Persistence::sample_loss, Persistence::sample_crash_state].map(|sample| {
            (0..200).any(|_| has_zeros(&persistence.state_after(&sample(persistence, &mut rng))))
        })
    };
    assert_eq!(is_sampled("write a 10 10; fsync /"), [true; 2]);
    assert_eq!(is_sampled("write a 10 10"), [false; 2]);
    assert_eq!(is_sampled("write a 10 5000; fsync /"), [false; 2]);

    let is_enumerated = |model, script| {
        let mut files = run_script(model, "create a; write a 0 10", script);
        CrashStates::new(files.recording_mut().unwrap(), model, u64::MAX, rng(1))
            .any(|(_, state)| has_zeros(&state.tree))
    };
    assert!(is_enumerated(CrashModel::Ext4, "write a 10 10"));
    assert!(is_enumerated(CrashModel::Ext4, "write a 10 10; fsync /; fsync a"));
    assert!(!is_enumerated(CrashModel::Ext4, "write a 10 10; write a 20 10; fdatasync a"));
    assert!(!is_enumerated(CrashModel::Btrfs, "write a 10 10"));
}

#[test]
fn a_sync_of_a_range_covers_only_its_pages_except_under_btrfs() {
    let script = "write a 0 12288; msync a 4096 1";
    assert_possible_under(NONE, FILE_A, script, |tree| byte_at(tree, "a", 8191) == Some(OLD));
    assert_possible_under("ext4 posix", FILE_A, script, |tree| {
        byte_at(tree, "a", 8192) == Some(OLD)
    });
}

#[test]
fn fdatasync_covers_the_size_but_not_the_permissions() {
    let has_old_permissions =
        |tree: &Tree| tree[tree.find("a".as_ref()).unwrap()].attributes.permissions == 0o644;
    assert_possible_under(ALL, FILE_A, "chmod a; write a 0 10; fdatasync a", has_old_permissions);
    assert_possible_under(NONE, FILE_A, "chmod a; write a 0 10; fsync a", has_old_permissions);
    let script = "truncate a 100; write a 100 1; fdatasync a";
    assert_possible_under(NONE, FILE_A, script, |tree| read(tree, "a").unwrap().len() != 101);
}

#[test]
fn a_second_fsync_does_not_write_what_a_failed_one_left() {
    let script = "write a 0 10; failed_fsync a; fsync a";
    assert_possible_under(NONE, FILE_A, script, |tree| byte_at(tree, "a", 0) == Some(NEW));
}

#[test]
fn a_rename_changes_the_ctime_of_the_file_that_it_replaces() {
    let script = "rename b a";
    let has_old_ctime = |tree: &Tree| {
        !exists(tree, "b") && tree[tree.find("c".as_ref()).unwrap()].changed != tree[ROOT].changed
    };
    assert_possible_under(NONE, "create a; link a c; create b", script, has_old_ctime);
}

#[test]
fn hard_links_share_their_data() {
    let script = "link a b; write b 0 10; fsync b; fsync /";
    assert_possible_under(NONE, FILE_A, script, |tree| {
        byte_at(tree, "a", 0) != Some(NEW) || read(tree, "a") != read(tree, "b")
    });
}

#[test]
fn allocating_within_a_file_never_shortens_it() {
    let script = "write a 0 100; fsync a; allocate a 0 10; fsync a";
    assert_possible_under(NONE, FILE_A, script, |tree| byte_at(tree, "a", 99) != Some(NEW));
}
