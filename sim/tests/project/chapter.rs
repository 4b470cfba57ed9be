//! Follows a chapter of the guide as a reader would. It runs each `sh` and `console` block, and
//! compares the output. A comment `<!-- test: A, B -->` on the line before a block changes that:
//!
//! - `file NAME` saves the block, and `patch NAME` applies it to that file as a diff.
//! - `quotes PATH`: the block must be part of that file of the repository.
//! - `exit N` is the expected exit code, instead of 0.
//! - `slow` and `not run (REASON)`: only the flags of `wavetank` commands are checked. A slow block
//!   does run in CI's step `guide`.
//!
//! In output, `...` stands for any text, and line breaks do not count. Neither do numbers in a
//! chapter with `<!-- numbers vary -->`, whose runs depend on the programs that are installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::program::{SYSTEM_PATH, project_root};
use crate::{excerpt, update};

/// Makes `wavetank` stop after parsing its flags, and other tools do nothing.
const PARSE_ONLY: &str = r#"
wavetank() {
    local flags=()
    while [ $# != 0 ] && [ "$1" != -- ]; do flags+=("$1"); shift; done
    command wavetank "${flags[@]}" --help
}
head() { echo 0; }
cargo() { :; }
docker() { :; }
skopeo() { :; }
"#;

pub struct Chapter {
    path: PathBuf,
    text: String,
}

struct Block<'a> {
    directives: &'a str,
    language: &'a str,
    body: &'a str,
}

impl Block<'_> {
    /// Returns the argument of the directive `name`, if the block has it.
    fn directive(&self, name: &str) -> Option<&str> {
        self.directives.split(", ").find_map(|entry| Some(entry.strip_prefix(name)?.trim()))
    }

    /// Returns the commands, and the output that the block shows.
    fn commands_and_output(&self) -> (String, &str) {
        if self.language == "sh" {
            return (self.body.to_string(), "");
        }
        assert_eq!(self.language, "console", "this block needs a directive:\n{}", self.body);
        let mut commands = String::new();
        let mut rest = self.body;
        while rest.starts_with("$ ") || commands.ends_with("\\\n") {
            let (line, after) = rest.split_at(rest.find('\n').unwrap() + 1);
            commands += line.trim_start_matches("$ ");
            rest = after;
        }
        (commands, rest)
    }
}

impl Chapter {
    pub fn read(name: &str) -> Chapter {
        let path = project_root().join(format!("sim/docs/guide/{name}.md"));
        Chapter { text: fs::read_to_string(&path).unwrap(), path }
    }

    fn blocks(&self) -> Vec<Block<'_>> {
        let parts: Vec<&str> = self.text.split("```").collect();
        let blocks = parts.as_chunks().0.iter().map(|[before, block]| {
            let comment = before.lines().last().and_then(|line| line.strip_prefix("<!-- test: "));
            let (language, body) = block.split_once('\n').unwrap();
            Block { directives: comment.unwrap_or("").trim_end_matches(" -->"), language, body }
        });
        blocks.collect()
    }

    /// Returns the block that has exactly these directives.
    pub fn block(&self, directives: &str) -> &str {
        self.blocks().iter().find(|block| block.directives == directives).expect(directives).body
    }

    pub fn follow(&self, dir: &Path, runs_slow_blocks: bool) {
        update::assert_test_name_contains("golden");
        for block in self.blocks() {
            let is_run = block.directive("not run").is_none()
                && (runs_slow_blocks || block.directive("slow").is_none());
            if let Some(name) = block.directive("file") {
                fs::write(dir.join(name), block.body).unwrap();
            } else if let Some(name) = block.directive("patch") {
                apply_diff(&dir.join(name), block.body);
            } else if let Some(path) = block.directive("quotes") {
                let source = fs::read_to_string(project_root().join(path)).unwrap();
                assert!(source.contains(block.body), "{path} lacks:\n{}", block.body);
            } else if is_run {
                self.run_block(dir, &block);
            } else if block.language != "toml" {
                run_shell(dir, &format!("{PARSE_ONLY}{}", block.commands_and_output().0), 0);
            }
        }
    }

    fn run_block(&self, dir: &Path, block: &Block<'_>) {
        let (commands, shown) = block.commands_and_output();
        let code = block.directive("exit").map_or(0, |code| code.parse().unwrap());
        let printed = run_shell(dir, &commands, code);
        println!("$ {commands}{printed}");
        if is_shown_in(shown, &printed, self.text.contains("<!-- numbers vary -->")) {
            return;
        }
        let mismatch = format!("{}: the output above differs from\n{shown}", self.path.display());
        assert!(update::is_update_mode(), "{mismatch}{}", update::REGENERATE_HINT);
        let renewed = excerpt::regenerate_excerpt(shown, &printed).ok();
        let renewed = renewed.unwrap_or_else(|| panic!("{mismatch}edit the page"));
        let body = format!("{}{renewed}", block.body.strip_suffix(shown).unwrap());
        update::edit_file(&self.path, |text| text.replace(block.body, &body));
    }
}

/// Runs `script` in `dir`, asserts that it exits with `code`, and returns its stdout.
pub fn run_shell(dir: &Path, script: &str, code: i32) -> String {
    let bin_dir = |program: &'static str| Path::new(program).parent().unwrap().display();
    let wavetank = bin_dir(env!("CARGO_BIN_EXE_wavetank"));
    let output = Command::new("bash")
        .args(["-ec", script])
        .current_dir(dir)
        .env("PATH", format!("{wavetank}:{}:{SYSTEM_PATH}", bin_dir(env!("CARGO"))))
        .env("WAVETANK_STATE", dir.join("state"))
        .env("NO_COLOR", "1")
        .env_remove("CARGO")
        .env_remove("GITHUB_ACTIONS")
        .env_remove("MADSIM_TEST_SEED")
        .output()
        .unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{script}\n{stdout}{stderr}");
    stdout
}

pub fn apply_diff(path: &Path, diff: &str) {
    let without = |sign: char| -> String {
        let lines = diff.split_inclusive('\n').filter(|line| !line.starts_with(sign));
        lines.map(|line| &line[1..]).collect()
    };
    let text = fs::read_to_string(path).unwrap();
    let old = without('+');
    assert_eq!(text.matches(&old).count(), 1, "{} must have once:\n{old}", path.display());
    fs::write(path, text.replace(&old, &without('-'))).unwrap();
}

fn is_shown_in(shown: &str, printed: &str, numbers_vary: bool) -> bool {
    let normalise = |text: &str| {
        let varies = |word: &str| numbers_vary && word.contains(|c: char| c.is_ascii_digit());
        let words = text.split_whitespace().map(|word| if varies(word) { "#" } else { word });
        words.collect::<Vec<_>>().join(" ")
    };
    let printed = normalise(printed);
    let mut pieces = shown.split("...").map(normalise);
    pieces.try_fold(&printed[..], |rest, piece| Some(rest.split_once(&piece)?.1)).is_some()
}

#[test]
fn shown_output_needs_the_same_words_in_the_same_order() {
    let printed = "seed 3   FAIL\nn1 lost\npower\n";
    assert!(is_shown_in("seed 3 ...\n... lost power\n", printed, false));
    assert!(is_shown_in("seed 4 FAIL\n", printed, true));
    assert!(!is_shown_in("seed 4 FAIL\n", printed, false));
    assert!(!is_shown_in("seed 3 PASS\n", printed, true));
    assert!(!is_shown_in("power ... FAIL\n", printed, true));
}
