//! Tests the program as a user without the repository sees it.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::Path;

use crate::program::wavetank_command;

fn assert_needs_no_repository(source: &str, text: &str) {
    for phrase in ["cargo wavetank", "cargo tank", "cargo real", "sim/docs/", ".ci/"] {
        let line = text.lines().find(|line| line.contains(phrase));
        assert_eq!(line, None, "{source} mentions `{phrase}`");
    }
}

fn assert_files_need_no_repository(path: &Path) {
    if path.is_dir() {
        fs::read_dir(path)
            .unwrap()
            .for_each(|it| assert_files_need_no_repository(&it.unwrap().path()));
    } else {
        let text = fs::read(path).unwrap();
        assert_needs_no_repository(&path.to_string_lossy(), &String::from_utf8_lossy(&text));
    }
}

#[test]
fn output_and_generated_files_do_not_assume_the_repository() {
    // The scratch directories of other tests are inside the repository.
    let directory = std::env::temp_dir().join(format!("wavetank-installed-{}", std::process::id()));
    fs::create_dir_all(&directory).unwrap();
    let failing = "swarm_elections --plant vote_not_persisted";
    for (line, expected) in [
        ("--version", concat!("wavetank ", env!("CARGO_PKG_VERSION"))),
        ("help --all", "\n  wavetank run "),
        ("run --nonsense", "Usage: wavetank run"),
        ("run nonsense", "nonsense"),
        ("man pages", ""),
        ("completions zsh", "#compdef wavetank"),
        ("list", "leader_crash"),
        ("incidents", "wavetank incidents"),
        ("explain sweep", "seeds"),
        ("show sqlite", "share/doc/wavetank"),
        (&format!("run {failing} --report run.html"), "wavetank run"),
        (
            &format!("sweep {failing} --seeds 0..4 --report s.html --junit s.xml --markdown s.md"),
            "wavetank run",
        ),
    ] {
        let mut command = wavetank_command(&directory, &line.split(' ').collect::<Vec<_>>());
        let output = command.arg0("wavetank").env("WAVETANK_STATE", &directory).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(expected), "{line}: {text}");
        assert_needs_no_repository(line, &text);
    }
    assert!(directory.join("pages/wavetank-diff.1").exists() && directory.join("s.xml").exists());
    assert_files_need_no_repository(&directory);
    fs::remove_dir_all(directory).unwrap();
}
