//! Each test has a script with one mistake, and expects the sentence that names it.

use super::{NEW, OLD, read, rng, run_script};
use crate::CrashModel;
use crate::crash::{CrashState, CrashStates, Reducer};

/// The explanations of the states that `accepts` rejects. The script starts with 4096 bytes in `db`.
fn explain(model: CrashModel, script: &str, accepts: fn(&CrashState) -> bool) -> Vec<String> {
    let mut files = run_script(model, "create db; write db 0 4096", script);
    let recording = files.recording_mut().unwrap();
    let states = CrashStates::new(recording, model, u64::MAX, rng(0));
    let failing: Vec<_> =
        states.filter(|(_, state)| !accepts(state)).map(|(candidate, _)| candidate).collect();
    let explained = Reducer::new(recording, model.into(), "/".as_ref()).explain_candidates(
        &failing,
        8,
        |state| !accepts(state),
    );
    assert!(explained.iter().all(|(_, state)| !accepts(state)));
    explained.iter().map(|(explanation, _)| explanation.sentence()).collect()
}

/// Accepts the new contents, and the old ones until something was printed.
fn is_old_or_new(state: &CrashState) -> bool {
    let db = read(&state.tree, "db");
    db == Some(vec![NEW; 4096]) || (db == Some(vec![OLD; 4096]) && state.stdout.is_empty())
}

#[test]
fn a_correct_replacement_has_no_failing_state() {
    let script =
        "create db.tmp; write db.tmp 0 4096; fsync db.tmp; rename db.tmp db; fsync /; print saved";
    for model in CrashModel::ALL {
        assert_eq!(explain(model, script, is_old_or_new), [""; 0]);
    }
}

#[test]
fn a_missing_fsync_of_the_file_is_named_among_unrelated_operations() {
    let script = "create log; write log 0 9; create db.tmp; write db.tmp 0 4096; write log 9 9; rename db.tmp db; mkdir x";
    for model in CrashModel::ALL {
        assert_eq!(
            explain(model, script, is_old_or_new),
            [
                "under `ext4`, `btrfs` and `posix`, `rename(db.tmp, db)` persisted but `write(db.tmp, 0..4096)` did not; \
              an fsync of `db.tmp` before the rename would order them"
            ]
        );
    }
}

#[test]
fn a_missing_fsync_of_the_directory_is_named() {
    let script = "create db.tmp; write db.tmp 0 4096; fsync db.tmp; rename db.tmp db; print saved";
    assert_eq!(
        explain(CrashModel::Ext4, script, is_old_or_new),
        [
            "under `ext4`, `btrfs` and `posix`, `rename(db.tmp, db)` had not persisted at the output \"saved\"; \
          an fsync of the directory `.` before reporting success would make it durable"
        ]
    );
}

#[test]
fn an_overwrite_in_place_is_torn() {
    let explanations = explain(CrashModel::Ext4, "write db 0 4096; fsync db", is_old_or_new);
    assert_eq!(explanations.len(), 1);
    assert!(explanations[0].starts_with(
        "under `ext4` and `posix`, only bytes 0..512 of `write(db, 0..4096)` persisted;"
    ));
}

#[test]
fn a_rewrite_after_a_truncate_is_not_atomic() {
    let explanations =
        explain(CrashModel::Ext4, "truncate db 0; write db 0 4096; fsync db", is_old_or_new);
    assert_eq!(explanations.len(), 1);
    assert!(
        explanations[0]
            .contains("the state after `truncate(db, 0)` and before `write(db, 0..4096)` fails")
    );
}

#[test]
fn a_reduction_stops_when_its_caller_is_out_of_time() {
    let model = CrashModel::Ext4;
    let writes: Vec<String> = (1..=64).map(|n| format!("write db {} 4096", n * 4096)).collect();
    let mut files = run_script(model, "create db; write db 0 4096", &writes.join("; "));
    let recording = files.recording_mut().unwrap();
    let loss = crate::Loss::of(recording.operations().map(|entry| entry.1.id));
    let mut calls = 0;
    let reducer = Reducer::new(recording, model.into(), "/".as_ref());
    let explanation = reducer.explain_final_loss(&loss, |_| {
        calls += 1;
        None
    });
    assert!(explanation.is_some());
    assert_eq!(calls, 1);
}
