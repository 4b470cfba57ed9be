//! Reads the manual (the README and every page in `sim/docs`), and checks that the output shown on
//! a page matches what the command prints. Update mode regenerates the output shown.

use std::fs;
use std::path::Path;

use crate::{excerpt, update};

/// Returns the path and text of every page, apart from the guide and the generated reference, which
/// have separate tests.
pub fn read_doc_pages(root: &Path) -> Vec<(String, String)> {
    let pages = fs::read_dir(root.join("sim/docs")).expect("sim/docs exists");
    let mut paths: Vec<_> = pages.map(|page| page.expect("a page").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    paths.push(root.join("README.md"));
    paths.sort();
    let text = |path| fs::read_to_string(path).expect("a page can be read");
    paths.iter().map(|path| (path.display().to_string(), text(path))).collect()
}

/// Returns the code blocks of `page` that are in `language`.
pub fn code_blocks<'a>(page: &'a str, language: &str) -> Vec<&'a str> {
    let begin = format!("```{language}\n");
    page.split(&begin).skip(1).filter_map(|rest| rest.split("```").next()).collect()
}

/// A `console` block of the manual: a command, and an excerpt of its output.
pub struct ConsoleTranscript {
    page_path: String,
    program: &'static str,
    /// The rest of the command line.
    pub arguments: String,
    shown_output: String,
}

/// Returns the transcripts whose command line begins with `program`.
pub fn find_transcripts(root: &Path, program: &'static str) -> Vec<ConsoleTranscript> {
    let mut found = Vec::new();
    for (page, text) in read_doc_pages(root) {
        for (line, shown) in code_blocks(&text, "console").iter().filter_map(|b| b.split_once('\n'))
        {
            if let Some(arguments) = line.strip_prefix("$ ").and_then(|l| l.strip_prefix(program)) {
                found.push(ConsoleTranscript {
                    page_path: page.clone(),
                    program,
                    arguments: arguments.to_string(),
                    shown_output: shown.to_string(),
                });
            }
        }
    }
    found
}

impl ConsoleTranscript {
    /// Asserts that the page shows an excerpt of `printed`. Update mode regenerates an outdated
    /// excerpt.
    pub fn assert_excerpt_of(&self, printed: &str) {
        update::assert_test_name_contains("golden");
        let ConsoleTranscript { page_path: page, program, arguments, shown_output: shown } = self;
        let Err(difference) = excerpt::check_excerpt(shown, printed) else { return };
        let command = format!("$ {program}{arguments}\n");
        assert!(
            update::is_update_mode(),
            "{page}: {command}{difference}\n{}",
            update::REGENERATE_HINT
        );
        let renewed = excerpt::regenerate_excerpt(shown, printed).unwrap_or_else(|difference| {
            panic!("{page}: the output has no similar lines; edit the page\n{command}{difference}")
        });
        update::edit_file(Path::new(page), |text| {
            text.replace(&format!("{command}{shown}```"), &format!("{command}{renewed}```"))
        });
    }
}
