//! The output of `check-program`: the unsupported syscalls that a program and its libraries may
//! make, and the reasons why its runs may not replay.

use std::path::Path;

use programs::{Report, replay_risks};
use report::run::text::format_labelled;
use report::table::render_table;
use serde::Serialize;

/// The findings about the program at `path`, as text.
pub(crate) fn render_findings_text(path: &Path, report: &Report) -> String {
    let shown = path.display();
    let libraries = report.files.len() - 1;
    let mut text = format!(
        "{shown}: {}, {}\n",
        host::human::count_with_noun(report.functions, "imported functions"),
        host::human::count_with_noun(libraries, "libraries")
    );
    if report.gaps.is_empty() {
        text += "  no unsupported syscalls found\n";
    } else {
        text += "  unsupported syscalls that the program may make:\n";
        let rows = report.gaps.iter().map(|gap| {
            let by = gap.by.as_ref().map_or("directly".to_string(), |by| format!("via {by}()"));
            vec![gap.call.to_string(), by, gap.file.display().to_string()]
        });
        text += &render_table(rows.collect(), 4, None);
        text += "  programs often never make these calls; a run that makes one does not pass\n";
    }
    text.extend(replay_risks(report).iter().map(|risk| format_labelled("may not replay", risk)));
    text
}

#[derive(Serialize)]
struct CheckProgramJson<'a> {
    program: String,
    functions: usize,
    gaps: Vec<UnsupportedSyscall<'a>>,
    replay_risks: Vec<String>,
}

#[derive(Serialize)]
struct UnsupportedSyscall<'a> {
    call: &'a str,
    by: Option<&'a str>,
    file: &'a Path,
}

/// The findings about the program at `path`, as one line of JSON.
pub(crate) fn render_findings_json(path: &Path, report: &Report) -> String {
    let gaps = report.gaps.iter().map(|gap| UnsupportedSyscall {
        call: gap.call,
        by: gap.by.as_deref(),
        file: &gap.file,
    });
    runner::json::to_json_line(&CheckProgramJson {
        program: path.display().to_string(),
        functions: report.functions,
        gaps: gaps.collect(),
        replay_risks: replay_risks(report),
    })
}
