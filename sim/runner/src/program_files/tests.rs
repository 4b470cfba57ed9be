use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::Duration;

use super::*;

/// A project with a results directory, which is removed at the end.
struct Project(PathBuf);

impl Project {
    fn new(name: &str, files: &[&str]) -> Project {
        let name = format!("wavetank-program-files-{name}-{}", std::process::id());
        let root = std::env::temp_dir().canonicalize().unwrap().join(name);
        fs::create_dir_all(root.join("out/kept")).unwrap();
        let project = Project(root);
        for name in files {
            project.write(name, "old");
        }
        project
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn open(&self) -> ProgramFiles {
        ProgramFiles::read(&self.0.join("out/kept")).unwrap()
    }

    /// Stores a run with these accesses. `meanwhile` happens before the run has reported them.
    /// Returns whether the run may be stored.
    fn run(&self, accesses: &[(&str, FileAccess)], meanwhile: impl FnOnce()) -> bool {
        let mut files = self.open();
        files.clear().unwrap();
        // The times of files lag behind the clock by up to a timer tick.
        std::thread::sleep(Duration::from_millis(25));
        meanwhile();
        let path = |name| self.0.join(name).display().to_string();
        files.add(accesses.iter().map(|(name, access)| (path(name), *access)).collect()).is_ok()
    }

    #[track_caller]
    fn assert_changed(&self, name: Option<&str>) {
        let expected = name.map(|name| self.0.join(name).display().to_string());
        assert_eq!(self.open().first_changed(), expected);
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
fn whatever_a_lookup_shows_is_compared() {
    type Change = fn(&Path);
    let changes: [(&str, Change); 6] = [
        ("missing", |path| fs::write(path, "").unwrap()),
        ("missing", |path| fs::create_dir(path).unwrap()),
        ("flag", |path| fs::remove_file(path).unwrap()),
        ("source", |path| fs::write(path, "new").unwrap()),
        ("source", |path| fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap()),
        ("link", |path| fs::remove_file(path).and_then(|()| symlink("flag", path)).unwrap()),
    ];
    for (name, change) in changes {
        let project = Project::new("lookup", &["flag", "source"]);
        symlink("source", project.0.join("link")).unwrap();
        let found = ["flag", "source", "link"].map(|it| (it, FileAccess::Lookup));
        project.run(&[&found[..], &[("missing", FileAccess::FailedLookup)]].concat(), || ());
        project.write("flag", "old");
        project.assert_changed(None);
        change(&project.0.join(name));
        project.assert_changed(Some(name));
    }
}

#[test]
fn file_that_changes_during_a_run_is_not_vouched_for() {
    let project = Project::new("meanwhile", &["edited", "replaced", "prepared", "removed", "d/a"]);
    let path = |name| project.0.join(name);
    assert!(project.run(&[("edited", FileAccess::Read)], || project.write("unrelated", "new")));
    project.assert_changed(None);
    assert!(!project.run(&[("edited", FileAccess::Read)], || project.write("edited", "new")));
    project.assert_changed(Some("edited"));
    let replace = || fs::rename(path("prepared"), path("replaced")).unwrap();
    project.run(&[("replaced", FileAccess::Read)], replace);
    project.assert_changed(Some("replaced"));
    project.run(&[("removed", FileAccess::Read)], || fs::remove_file(path("removed")).unwrap());
    project.assert_changed(Some("removed"));
    project.run(&[("created", FileAccess::FailedLookup)], || project.write("created", "new"));
    project.assert_changed(Some("created"));
    let link = || fs::hard_link(path("d/a"), path("link")).unwrap();
    assert!(project.run(&[("d/a", FileAccess::Read)], link));
    project.run(&[("d", FileAccess::Lookup)], || project.write("d/b", "new"));
    project.assert_changed(None);
}

#[test]
fn new_name_in_a_listing_counts_if_the_program_may_use_it() {
    let read = ["app/main.py", "app/a.ini", "app/a.json"];
    let python = [
        &read.map(|it| (it, FileAccess::Read))[..],
        &[("app", FileAccess::List), ("", FileAccess::List)],
    ]
    .concat();
    let cases: [(&[_], &str, bool); 10] = [
        (&python, "app/fast.py", true),
        (&python, "app/package/__init__.py", true),
        (&python, "app/b.ini", true),
        (&python, "app/summary.json", false),
        (&python, "app/other.toml", false),
        (&python, "Makefile", false),
        (&[("conf.d", FileAccess::List)], "conf.d/first.xml", true),
        (&[("conf.d", FileAccess::List)], "conf.d/.README.swp", false),
        (&[("app", FileAccess::AnyEntry), ("app/main.py", FileAccess::Read)], "app/.env", true),
        (&[("app", FileAccess::AnyEntry)], "app/index.html", true),
    ];
    for (accesses, name, is_stale) in cases {
        let project = Project::new("listing", &[&read[..], &["conf.d/README"]].concat());
        project.run(accesses, || ());
        assert!(!project.open().needs_replay());
        project.write(name, "new");
        let files = project.open();
        assert_eq!(files.first_changed().is_some(), is_stale, "{name}");
        assert!(is_stale || files.format_replay_note().unwrap().contains(name), "{name}");
    }
}

#[test]
fn failed_lookups_beyond_the_limit_are_covered_by_their_directory() {
    let project = Project::new("limit", &["data/first"]);
    let names: Vec<_> = (0..2 * FAILED_LOOKUPS_MAX).map(|it| format!("data/{it}.tmp")).collect();
    let accesses: Vec<_> = names.iter().map(|it| (it.as_str(), FileAccess::FailedLookup)).collect();
    project.run(&accesses, || ());
    assert_eq!(project.open().stored.entries().count(), FAILED_LOOKUPS_MAX + 1);
    project.assert_changed(None);
    let last = names.last().unwrap();
    project.write(last, "new");
    project.assert_changed(Some(last));
}

#[test]
fn output_of_the_sweep_in_a_copied_project_is_no_rebuild() {
    let project = Project::new("output", &["app/log.txt", "app/main.py", "config.json"]);
    for (name, is_rebuild) in [("app/log.txt", false), ("app/main.py", true), ("config.json", true)]
    {
        let accesses = [("app", FileAccess::AnyEntry), (name, FileAccess::Read)];
        assert_eq!(project.run(&accesses, || project.write(name, "new")), !is_rebuild, "{name}");
    }
}

#[test]
fn only_another_machine_may_have_other_system_files() {
    let project = Project::new("machines", &[]);
    let cases = [
        ("/usr/lib/libgone.so", FileAccess::Read, false),
        ("/usr/local/lib/libgone.so", FileAccess::Read, true),
        ("/opt/gone/module.py", FileAccess::Lookup, true),
        ("/opt", FileAccess::FailedLookup, false),
    ];
    for (path, access, counts_elsewhere) in cases {
        let mut files = project.open();
        files.stored.files =
            [(access, [(path.into(), State::LeadsTo("old".into()))].into())].into();
        for (machine, counts) in [(this_machine(), true), ("other", counts_elsewhere)] {
            files.stored.machine = machine.into();
            assert_eq!(files.first_of_other_build().is_some(), counts, "{path} on {machine}");
        }
    }
}
