//! Follows the chapters of `sim/docs/guide`. Their slow blocks run with `WAVETANK_WHOLE_GUIDE=1`,
//! and those of the Rust chapter in `.ci/tokio`.

use std::path::{Path, PathBuf};
use std::{env, fs, process};

use crate::program::project_root;
use crate::programs::syscalls::require_python;
use crate::project::chapter::{Chapter, apply_diff, run_shell};

const GUIDE_WORDS_MAX: usize = 12_000;
const README_WORDS_MAX: usize = 1_726;

/// A directory outside this repository, so that saved plans do not end up in its `faults/plans`.
struct ReaderDir(PathBuf);

impl ReaderDir {
    fn new(name: &str) -> ReaderDir {
        let path = env::temp_dir().join(format!("wavetank-guide-{name}-{}", process::id()));
        fs::create_dir_all(&path).unwrap();
        ReaderDir(path)
    }

    fn copy_example(&self, path: &str) {
        let source = project_root().join("sim/examples").join(path);
        run_shell(&self.0, &format!("cp -r '{}' .", source.display()), 0);
    }
}

impl Drop for ReaderDir {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).ok();
    }
}

fn runs_whole_guide() -> bool {
    env::var_os("WAVETANK_WHOLE_GUIDE").is_some()
}

#[test]
fn guide_and_readme_stay_short() {
    let words = |path: PathBuf| fs::read_to_string(path).unwrap().split_whitespace().count();
    let pages = fs::read_dir(project_root().join("sim/docs/guide")).unwrap();
    let guide: usize = pages.map(|page| words(page.unwrap().path())).sum();
    assert!(guide <= GUIDE_WORDS_MAX, "the guide has {guide} words");
    let readme = words(project_root().join("README.md"));
    assert!(readme <= README_WORDS_MAX, "the README has {readme} words");
}

#[test]
#[ignore = "slow tier"]
fn how_a_run_works_is_golden() {
    Chapter::read("how-a-run-works").follow(&ReaderDir::new("run").0, runs_whole_guide());
}

#[test]
fn rust_service_is_golden() {
    let chapter = Chapter::read("rust-service");
    // `.ci/tokio` has already built the example outside the checkout, which takes minutes.
    if let Some(project) = env::var_os("WAVETANK_TOKIO_PROJECT") {
        return chapter.follow(Path::new(&project), true);
    }
    let dir = ReaderDir::new("rust");
    dir.copy_example("tokio_kv/src");
    chapter.follow(&dir.0, false);
}

#[test]
#[ignore = "slow tier"]
fn program_and_its_ci_job_are_golden() {
    require_python();
    let dir = ReaderDir::new("program");
    Chapter::read("program").follow(&dir.0, runs_whole_guide());
    let ci = Chapter::read("ci-to-fix");
    ci.follow(&dir.0, runs_whole_guide());
    assert!(dir.0.join("kv.html").is_file() && dir.0.join("results.xml").is_file());

    // The saved plan catches the bug when it returns.
    apply_diff(&dir.0.join("kv.py"), ci.block("patch kv.py"));
    run_shell(&dir.0, "wavetank run kv.toml --plan faults/plans/*.toml", 1);
}

#[test]
fn application_is_golden() {
    let dir = ReaderDir::new("shop");
    if runs_whole_guide() {
        // Without its images, the shop would ask a container engine for them.
        dir.copy_example("shop/.");
        run_shell(&dir.0, "[ -d images ] || ./build-images.sh", 0);
    }
    Chapter::read("application").follow(&dir.0, runs_whole_guide());
}

#[test]
fn timeouts_are_golden() {
    Chapter::read("timeouts").follow(&ReaderDir::new("timeouts").0, runs_whole_guide());
}

/// A fix in an imported module leaves the hashes in the saved plan unchanged.
#[test]
#[ignore = "slow tier"]
fn fix_in_an_imported_module_is_not_taken_for_nondeterminism() {
    require_python();
    let chapter = Chapter::read("program");
    let dir = ReaderDir::new("module");
    fs::write(dir.0.join("kv.py"), "#!/usr/bin/python3\nimport service\n").unwrap();
    fs::write(dir.0.join("service.py"), chapter.block("file kv.py")).unwrap();
    let storm = "chmod +x kv.py; wavetank storm --speaks http --port 8080 --duration 1s \
                 --seeds 0..4 --save kv.toml --failed-seeds failed.txt -- ./kv.py";
    run_shell(&dir.0, storm, 1);
    let seed: u64 = run_shell(&dir.0, "head -n 1 failed.txt", 0).trim().parse().unwrap();
    run_shell(&dir.0, &format!("wavetank shrink kv.toml --seed {seed} --runs 1 --keep"), 0);

    apply_diff(&dir.0.join("service.py"), chapter.block("patch kv.py"));
    let text =
        run_shell(&dir.0, &format!("wavetank sweep kv.toml --seeds {seed}..{}", seed + 1), 0);
    assert!(text.contains("    passes  acked_durable"), "{text}");
}
