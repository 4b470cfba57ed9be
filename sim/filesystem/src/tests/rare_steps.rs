//! Each test hides one mistake among many harmless steps. A small sample must find it with any seed.

use super::{NEW, OLD, read, rng, run_script};
use crate::CrashModel;
use crate::crash::CrashStates;

const REPLACE: &str = "create new; write new 0 9; fsync new; rename new db";

/// Surrounds `script` with many copies of `noise`, in which `#` stands for the copy's number.
/// Returns for how many of 4 seeds the sample has a state in which `db` is neither old nor new.
fn count_seeds_that_find(noise: &str, script: &str) -> usize {
    let copies = |numbers: std::ops::Range<u32>| {
        numbers.map(|it| noise.replace('#', &it.to_string())).collect::<Vec<_>>().join("; ")
    };
    let script = format!("{}; {script}; {}", copies(0..200), copies(200..300));
    let before = "create db; write db 0 9; create log; write log 0 9";
    let mut files = run_script(CrashModel::Ext4, before, &script);
    let recording = &*files.recording_mut().unwrap();
    let finds = |seed: &u8| {
        let mut states = CrashStates::new(recording, CrashModel::Ext4, 60, rng(*seed));
        assert!(states.candidate_count() > 600);
        states.any(|(_, state)| {
            read(&state.tree, "db").is_none_or(|db| db != [OLD; 9] && db != [NEW; 9])
        })
    };
    (0..4).filter(finds).count()
}

#[test]
fn an_unlink_before_the_rename_is_found_among_writes_and_other_unlinks() {
    let mistake = REPLACE.replace("rename", "remove db; rename");
    for noise in ["write log 0 9; fdatasync log", "create f#; create g#; rename f# g#; remove g#"] {
        assert_eq!(count_seeds_that_find(noise, &mistake), 4, "{noise}");
        assert_eq!(count_seeds_that_find(noise, REPLACE), 0, "{noise}");
    }
}

#[test]
fn one_missing_fsync_is_found_among_correct_replacements_and_unsynced_writes() {
    let mistake = "create new; write new 0 9; rename new db; fsync db";
    for noise in [REPLACE, "write log 0 9"] {
        assert_eq!(count_seeds_that_find(noise, mistake), 4, "{noise}");
    }
}
