//! What a power loss keeps for a spared user, and what that hides of the others.

use super::{NEW, read, run_command, run_script};
use crate::{CrashModel, ROOT, Tree};

/// Runs `script`, in which `mock` starts a command of the spared user, and loses all that may be lost.
/// Also returns the paths at which the changes of the others were saved.
fn lose_all(model: CrashModel, script: &str) -> (Tree, Vec<String>) {
    let mut files = run_script(model, "create data; create log; create tmp", "");
    for command in script.split("; ") {
        match command.strip_prefix("mock ") {
            Some(own) if let Some(path) = own.strip_prefix("open ") => {
                files.spare(0, files.tree().find(path.as_ref()).unwrap());
            }
            Some(own) => files.change_as(Some(0), |files| run_command(files, own, b'm')).unwrap(),
            None => run_command(&mut files, command, NEW).unwrap(),
        }
    }
    let saved = files.sync_spared(&[ROOT]);
    let after = files.durable_copy();
    files.revert_below(ROOT, &after);
    (files.tree().clone(), saved.iter().map(|it| it.display().to_string()).collect())
}

#[test]
fn an_append_of_a_spared_user_does_not_commit_the_journal() {
    let (tree, saved) = lose_all(CrashModel::Ext4, "rename tmp new; mock write log 0 1");
    assert_eq!((read(&tree, "log"), read(&tree, "new")), (Some(b"m".into()), None));
    assert!(saved.is_empty(), "{saved:?}");
}

#[test]
fn what_is_saved_of_the_others_is_reported() {
    for (script, expected) in [
        ("write data 0 1; mock open data", "/data"),
        ("write data 0 1; mock write data 1 1", "/data"),
        ("rename tmp new; mock create mine", "/new"),
        ("rename tmp new; rename new tmp; mock open tmp", "/tmp"),
    ] {
        assert_eq!(lose_all(CrashModel::Ext4, script).1, [expected], "{script}");
    }
}

#[test]
fn without_a_journal_a_spared_user_saves_only_its_own_entries() {
    let script = "rename tmp new; write data 0 1; mock create mine; mock rename data taken";
    let (tree, saved) = lose_all(CrashModel::Posix, script);
    let contents = ["new", "mine", "taken"].map(|path| read(&tree, path));
    assert_eq!((contents, saved), ([None, Some(Vec::new()), Some(Vec::new())], Vec::new()));
}

#[test]
fn a_file_whose_deletion_is_undone_has_the_writes_of_a_spared_user() {
    for model in CrashModel::ALL {
        let (tree, _) = lose_all(model, "mock create job; mock write job 0 1; remove job");
        assert_eq!(read(&tree, "job"), Some(b"m".into()), "{model:?}");
    }
}
