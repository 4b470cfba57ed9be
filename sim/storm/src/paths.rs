//! Writes the paths of a storm's scenario so that it runs from any directory, in another checkout,
//! and in a shell whose virtualenv is not activated.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use program_inputs::relative_path::{is_system_directory, path_from};
use runner::builder::join_words;
use runner::error::Error;
use util::shell::quote_in_setting;

/// How much of a script the kernel reads for its `#!` line. Source: execve(2).
const SHEBANG_BYTES_MAX: u64 = 256;

/// The user's project, as seen from a scenario file.
pub(super) struct ProjectPaths {
    /// The directory in which the user ran `storm`.
    project: PathBuf,
    /// The directory of the scenario file.
    scenario_directory: PathBuf,
}

impl ProjectPaths {
    /// `scenario_directory` must exist. An empty path is the current directory.
    pub fn new(scenario_directory: &Path) -> Result<ProjectPaths, Error> {
        let canonical = |path: &Path| path.canonicalize().map_err(|error| Error::io(path, &error));
        let project = canonical(Path::new("."))?;
        let scenario_directory = canonical(&project.join(scenario_directory))?;
        Ok(ProjectPaths { project, scenario_directory })
    }

    /// The value of the key `project`.
    pub(crate) fn project_setting(&self) -> String {
        self.directory_setting(&self.project)
    }

    /// The value of the key `project` for another directory.
    pub(crate) fn directory_setting(&self, directory: &Path) -> String {
        let path = path_from(&self.scenario_directory, directory);
        let setting: PathBuf = Path::new("{here}").join(path).components().collect();
        setting.display().to_string()
    }

    /// Rewrites the first word of the command `line` with [`Self::executable`].
    pub fn command_line(&self, line: &str) -> String {
        let line = line.trim_start();
        let (name, arguments) = line.split_at(line.find(char::is_whitespace).unwrap_or(line.len()));
        if name.is_empty() || quote_in_setting(name) != name {
            return line.to_string();
        }
        join_words(self.executable(name)) + arguments
    }

    /// Returns the words that start the program `name` without the user's `PATH`, if that
    /// leads into the project or a virtualenv. Other commands keep their name, because another
    /// machine has them elsewhere.
    pub fn executable(&self, name: &str) -> Vec<String> {
        let Ok(path) = programs::find_in(&quote_in_setting(name), &self.project) else {
            return vec![name.into()];
        };
        let relative = |path: &Path| path_from(&self.project, path).display().to_string();
        let is_own = is_in_virtualenv(&path) || self.contains(&path);
        let is_relative = name.contains('/') && !name.starts_with('/');
        let interpreter = env_interpreter(&path)
            .and_then(|name| programs::find_in(&name, &self.project).ok())
            .filter(|interpreter| is_in_virtualenv(interpreter));
        match interpreter {
            Some(interpreter) => vec![relative(&interpreter), relative(&path)],
            None if is_own && !is_relative => vec![relative(&path)],
            None => vec![name.into()],
        }
    }

    /// Makes the source of `SOURCE:/DESTINATION` relative to the project, if it is in it.
    pub(crate) fn file_mapping(&self, mapping: &str) -> String {
        match mapping.rsplit_once(":/").filter(|(source, _)| self.contains(Path::new(source))) {
            Some((source, destination)) => {
                format!("{}:/{destination}", path_from(&self.project, Path::new(source)).display())
            }
            None => mapping.to_string(),
        }
    }

    fn contains(&self, path: &Path) -> bool {
        path.starts_with(&self.project) && !is_system_directory(&self.project)
    }
}

fn is_in_virtualenv(executable: &Path) -> bool {
    executable.ancestors().nth(2).is_some_and(|prefix| prefix.join("pyvenv.cfg").is_file())
}

/// The `NAME` of a script that starts with `#!/usr/bin/env NAME`.
fn env_interpreter(script: &Path) -> Option<String> {
    let mut start = Vec::new();
    File::open(script).ok()?.take(SHEBANG_BYTES_MAX).read_to_end(&mut start).ok()?;
    let text = String::from_utf8_lossy(start.strip_prefix(b"#!")?);
    match text.lines().next()?.split_whitespace().collect::<Vec<_>>()[..] {
        ["/usr/bin/env" | "/bin/env", name] => Some(name.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_is_relative_only_if_it_moves_with_the_scenario() {
        for (scenario_directory, project, setting) in [
            ("/a/app", "/a/app", "{here}"),
            ("/a/app/tests/storms", "/a/app", "{here}/../.."),
            ("/a", "/a/app", "{here}/app"),
            ("/a/state", "/a/app", "/a/app"),
            ("/a/state", "/", "/"),
        ] {
            let paths = ProjectPaths {
                project: project.into(),
                scenario_directory: scenario_directory.into(),
            };
            assert_eq!(paths.project_setting(), setting);
        }
    }
}
