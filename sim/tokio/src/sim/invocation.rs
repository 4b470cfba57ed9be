//! How this test was started: its name, the place for its files, and the command that repeats it.

use std::path::{Path, PathBuf};

use testkit::spec::Invocation;
use testkit::target_directory::target_directory;

/// The first line of the panic message of a test that has failed.
pub(super) const FAILURE_HEADLINE: &str = "simulation test failed";

/// The name of the test in the test harness, if it runs in one.
pub(super) fn test_name() -> Option<String> {
    std::thread::current().name().filter(|name| *name != "main").map(String::from)
}

pub(super) fn of_this_test() -> Invocation {
    let test_name = test_name();
    let executable = std::env::current_exe().unwrap_or_default();
    let target = target_directory(&executable);
    Invocation {
        name: test_name.as_deref().unwrap_or("test").replace("::", "-"),
        directory: target.join("wavetank").join(binary_name()),
        command: command(test_name.as_deref(), &target),
    }
}

/// The name of the executable, without cargo's hash.
pub(super) fn binary_name() -> String {
    let executable = std::env::current_exe().unwrap_or_default();
    let binary = executable.file_name().unwrap_or_default().to_string_lossy();
    binary.rsplit_once('-').map_or(&*binary, |(name, _)| name).to_string()
}

/// The profile may have debug assertions, so this goes by cargo's directory.
pub(super) fn is_release_build() -> bool {
    is_in_release_directory(&std::env::current_exe().unwrap_or_default())
}

/// A test is in `PROFILE/build/PACKAGE/HASH/out`, and a program in `PROFILE` or `PROFILE/examples`.
fn is_in_release_directory(executable: &Path) -> bool {
    let ends_with = |up, name| executable.ancestors().nth(up).is_some_and(|it| it.ends_with(name));
    ends_with(4, "release/build") || ends_with(1, "release") || ends_with(2, "release")
}

/// Whether this binary is an integration test, and so has none of the service's own code.
fn is_integration_test() -> bool {
    let name = binary_name();
    let is_library = std::env::var("CARGO_PKG_NAME").is_ok_and(|it| it.replace('-', "_") == name);
    let Some(package) = std::env::var_os("CARGO_MANIFEST_DIR") else { return false };
    let path = PathBuf::from(package).join("tests").join(name);
    !is_library && (path.with_extension("rs").exists() || path.join("main.rs").exists())
}

/// The module that has the test's own code: an integration test's crate, or the module of a unit test.
pub(super) fn own_module(test: &str, file: &str) -> String {
    let crate_name = binary_name().replace('-', "_");
    let is_outside_sources = !file.split('/').any(|directory| directory == "src");
    match test.rsplit_once("::") {
        Some((module, _)) if !is_outside_sources && !is_integration_test() => {
            format!("{crate_name}::{module}")
        }
        _ => crate_name,
    }
}

/// The command repeats the flags and the features, without which cargo might leave out the test and
/// succeed. It names an integration test, because the package's other tests may not compile with them.
fn command(test_name: Option<&str>, target: &Path) -> String {
    let mut command = String::new();
    command.extend(cfg!(madsim).then_some("RUSTFLAGS='--cfg madsim --cfg tokio_unstable' "));
    command += if test_name.is_some() { "cargo test" } else { "cargo run" };
    command.extend(std::env::var("CARGO_PKG_NAME").map(|package| format!(" -p {package}")));
    if test_name.is_some() && is_integration_test() {
        command += &format!(" --test {}", binary_name());
    }
    command.extend(is_release_build().then_some(" --release"));
    let parent = format!("/proc/{}/cmdline", std::os::unix::process::parent_id());
    let parent = std::fs::read_to_string(parent).unwrap_or_default();
    command.extend(feature_options(&parent).iter().map(|word| format!(" {}", quote(word))));
    if !target.ends_with("target") {
        command += &format!(" --target-dir {}", quote(&target.to_string_lossy()));
    }
    command.extend(test_name.map(|name| format!(" {name} -- --exact --include-ignored")));
    command
}

/// The options that select features, if `command_line` is cargo's. Its words end with NUL.
fn feature_options(command_line: &str) -> Vec<&str> {
    let mut words = command_line.split('\0').take_while(|word| *word != "--");
    let mut options = Vec::new();
    if !words.next().is_some_and(|program| program.contains("cargo")) {
        return options;
    }
    while let Some(word) = words.next() {
        if ["--features", "-F"].contains(&word) {
            options.extend([word].into_iter().chain(words.next()));
        } else if word.starts_with("-F") || word.starts_with("--") && word.contains("features") {
            options.push(word);
        }
    }
    options
}

fn quote(word: &str) -> String {
    let is_plain = word.chars().all(|it| it.is_ascii_alphanumeric() || "-_./,=".contains(it));
    if is_plain { word.to_string() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn profile_is_read_from_the_path() {
        let is_release = |path| is_in_release_directory(Path::new(path));
        assert!(is_release("/target/release/build/store/0123/out/sim-0123"));
        assert!(is_release("/target/release/examples/tank"));
        assert!(!is_release("/release/target/debug/build/release/0123/out/sim-0123"));
    }

    #[test]
    fn features_of_the_command_line_are_repeated() {
        let options = |line: &str| feature_options(&line.replace(' ', "\0")).join(" ");
        assert_eq!(options("/bin/cargo test -q --features a/b x -- -Fy"), "--features a/b");
        assert_eq!(
            options("cargo test --all-features -Fa --features=b"),
            "--all-features -Fa --features=b"
        );
        assert_eq!(options("grep -F cargo"), "");
    }
}
