//! The manual as tests read it: the README and every page of `sim/docs`, and whether what a page shows of a
//! run is what that run prints. A page may leave lines out; `...` stands in their place. Digests are not
//! compared.

use std::fs;
use std::path::Path;

/// The text of every page, by name.
pub fn all(root: &Path) -> Vec<(String, String)> {
    let pages = fs::read_dir(root.join("sim/docs")).expect("there is a manual");
    let mut paths: Vec<_> = pages.map(|page| page.expect("a page").path()).collect();
    paths.push(root.join("README.md"));
    paths.sort();
    let text = |path| fs::read_to_string(path).expect("a page can be read");
    paths.iter().map(|path| (path.display().to_string(), text(path))).collect()
}

/// The blocks of code in that language.
pub fn blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let begin = format!("```{language}\n");
    page.split(&begin).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// What pages show of runs: the command behind that beginning, and its output.
pub fn transcripts(root: &Path, begin: &str) -> Vec<(String, String)> {
    let mut out = Vec::new();
    for (_, page) in all(root) {
        let blocks = blocks(&page, "console");
        for (command, output) in blocks.iter().filter_map(|block| block.split_once('\n')) {
            if let Some(command) = command.strip_prefix("$ ").and_then(|c| c.strip_prefix(begin)) {
                out.push((command.to_string(), output.to_string()));
            }
        }
    }
    out
}

/// Asserts that a run prints what a page shows of it.
pub fn compare(command: &str, shown: &str, printed: &str) {
    fn lines(text: &str) -> Vec<&str> {
        text.trim_end().lines().map(|l| l.split("; digest ").next().unwrap_or(l)).collect()
    }
    let shown = lines(shown);
    let printed = lines(printed);
    let mut rest = &printed[..];
    for (n, piece) in shown.split(|line| *line == "...").enumerate() {
        let most = if n == 0 { 0 } else { rest.len() };
        let found = (0..=most).find(|at| rest[*at..].starts_with(piece));
        let at = found.unwrap_or_else(|| {
            panic!("{command}\nshown:\n{}\nprinted:\n{}", piece.join("\n"), printed.join("\n"))
        });
        rest = &rest[at + piece.len()..];
    }
    let open = shown.last() == Some(&"...");
    assert!(open || rest.is_empty(), "{command}\nalso prints:\n{}", rest.join("\n"));
}
