//! Finds the `wavetank` program, which runs the processes of a test.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

/// Returns the path of the simulator binary, building it first if necessary.
///
/// # Panics
/// If the build fails.
pub fn simulator_binary() -> &'static Path {
    static BINARY_PATH: OnceLock<PathBuf> = OnceLock::new();
    BINARY_PATH.get_or_init(|| {
        let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
        match (std::env::var_os("WAVETANK"), checkout) {
            (Some(path), _) => path.into(),
            (None, Some(checkout)) if checkout.join("sim/main.rs").exists() => build(checkout),
            // A registry or `cargo vendor` has this crate without the rest of the repository.
            (None, _) => "wavetank".into(),
        }
    })
}

fn build(checkout: &Path) -> PathBuf {
    let target = checkout.join("target");
    if !target.join("release/wavetank").exists() {
        // Bypass `eprintln!`, whose output the test harness captures.
        let text =
            b"\nwavetank: building the simulator (first use only); this takes a few minutes\n";
        let _ = std::io::stderr().write_all(text);
    }
    let mut build = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
    build.args(["build", "--release", "--package", "wavetank", "--bin", "wavetank"]);
    // In a directory that the user's configuration shares, the flags would cause endless rebuilds.
    build.args(["--message-format", "json-render-diagnostics", "--target-dir"]).arg(&target);
    // Do not pass on the test's build flags. The simulator's flags are configured in its package
    // directory.
    let is_build_setting =
        |name: &str| name.contains("RUSTFLAGS") || name.starts_with("CARGO_BUILD_");
    for (name, _) in std::env::vars().filter(|(name, _)| is_build_setting(name)) {
        build.env_remove(name);
    }
    build.current_dir(checkout).stderr(Stdio::inherit());
    let output = build.output().expect("failed to start cargo");
    assert!(
        output.status.success(),
        "wavetank: failed to build the simulator; see the errors above"
    );
    // `build.target` adds a directory to the path.
    let messages = String::from_utf8_lossy(&output.stdout);
    let executable =
        messages.rsplit_once(r#""executable":""#).and_then(|(_, it)| it.split_once('"'));
    executable.expect("cargo names the executable").0.into()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// A stand-in for the simulator, which has this repository's flags, and compiles only with them.
    #[test]
    fn users_cargo_configuration_neither_hides_the_simulator_nor_drops_its_flags() {
        let home = std::env::temp_dir().join(format!("cargo-configuration-{}", std::process::id()));
        let users = "build = { target-dir = 'elsewhere', target = 'host-tuple' }\n\
                     target.'cfg(all())'.rustflags = ['--cfg', 'users']";
        let ours = include_str!("../../../.cargo/config.toml").replace("rustc-workspace", "# ");
        for (path, text) in [
            (".cargo/config.toml", users),
            ("clone/.cargo/config.toml", &ours),
            ("clone/Cargo.toml", "package = { name = 'wavetank', edition = '2024' }"),
            (
                "clone/src/main.rs",
                "#![allow(unexpected_cfgs)] #[cfg(all(madsim, users))] fn main() {}",
            ),
        ] {
            fs::create_dir_all(home.join(path).parent().unwrap()).unwrap();
            fs::write(home.join(path), text).unwrap();
        }
        let status = Command::new(build(&home.join("clone"))).status();
        fs::remove_dir_all(&home).unwrap();
        assert!(status.unwrap().success());
    }
}
