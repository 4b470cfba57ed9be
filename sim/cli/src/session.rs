//! What every command needs: the vocabulary, the library of scenarios, and one way to turn what was typed
//! into something that can run. Words are checked before the first run, so that a slip of the pen is wrong
//! usage with the nearest word, and not the failure of ten thousand seeds.

use std::fs;
use std::io::{BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::settings::nearest;
use host::text::{self, Unread, is_toml};
use kernel::doc::Problem;
use kernel::history::Trace;
use kernel::library::{Library, LoadError};
use kernel::outcome::exit;
use kernel::plan::Plan;
use kernel::registry::Registry;
use kernel::run::Options;
use kernel::scenario::Scenario;

use crate::args::{Changes, seed_or_default};

/// Why a command ends before it has a verdict.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub code: i32,
    /// What to tell.
    pub text: String,
}

impl Failure {
    /// Something was typed that cannot be meant.
    pub fn usage(text: impl Into<String>) -> Failure {
        Failure { code: exit::USAGE, text: text.into() }
    }

    /// An input file is wrong.
    pub fn data(text: impl Into<String>) -> Failure {
        Failure { code: exit::DATA, text: text.into() }
    }

    /// A run has no outcome: its input is wrong, or the simulator itself failed.
    pub fn unrun(what: &str, why: String) -> Failure {
        let own = why.starts_with(kernel::run::PANICKED) || why.starts_with(kernel::run::NO_THREAD);
        let code = if own { exit::IO } else { exit::DATA };
        Failure { code, text: format!("{what}: {why}") }
    }

    /// A file could not be read or written.
    pub fn io(path: &Path, error: &std::io::Error) -> Failure {
        Failure { code: exit::IO, text: format!("{}: {error}", path.display()) }
    }

    /// A file could not be read, or is no text.
    pub fn input(path: &Path, error: &std::io::Error) -> Failure {
        match error.kind() {
            std::io::ErrorKind::InvalidData => {
                Failure::data(format!("{}: {error}", path.display()))
            }
            _ => Failure::io(path, error),
        }
    }
}

impl From<Unread> for Failure {
    fn from(why: Unread) -> Failure {
        match why {
            Unread::Io(text) => Failure { code: exit::IO, text },
            Unread::Data(problem) => Failure::data(problem.to_string()),
        }
    }
}

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Failure {
        match error {
            LoadError::Usage(text) => Failure::usage(text),
            LoadError::Data(problems) => Failure::data(join(&problems)),
            LoadError::Io(text) => Failure { code: exit::IO, text },
        }
    }
}

/// Problems as one text, one a line.
pub fn join(problems: &[Problem]) -> String {
    problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\nerror: ")
}

/// The vocabulary and where scenarios come from.
pub struct Session {
    /// All words.
    pub registry: &'static Registry,
    /// All scenarios.
    pub library: Library,
}

impl Session {
    /// Looks for scenarios from the current folder upwards.
    pub fn new(registry: &'static Registry) -> Session {
        Session { registry, library: Library::find(registry) }
    }

    /// The project's folder, or the current one.
    pub fn root(&self) -> PathBuf {
        self.library.root().map_or_else(|| PathBuf::from("."), Path::to_path_buf)
    }

    /// Where something is kept that nobody gave a place: where `WAVETANK_STATE` says, else in the project's
    /// `target`, else with what this user's other programs keep. Never in the folder that it is called in.
    pub fn state(&self, what: &str) -> PathBuf {
        let said = |name| std::env::var_os(name).filter(|said| !said.is_empty()).map(PathBuf::from);
        let project = || self.library.root().map(|root| root.join("target"));
        let users = || {
            let home = || std::env::home_dir().map(|home| home.join(".local/state"));
            // By its rules a path that depends on where one stands does not count.
            let state = said("XDG_STATE_HOME").filter(|dir| dir.is_absolute()).or_else(home);
            state.unwrap_or_else(std::env::temp_dir).join("wavetank")
        };
        let told = said("WAVETANK_STATE").and_then(|dir| std::path::absolute(dir).ok());
        // The release kept it where it was called in; what was begun there goes on.
        let begun = || Some(PathBuf::from("target")).filter(|dir| dir.join(what).is_dir());
        told.or_else(project).or_else(begun).unwrap_or_else(users).join(what)
    }

    /// A scenario with values from the command line.
    pub fn scenario(
        &self,
        name: &str,
        sets: &[(String, String)],
    ) -> Result<Arc<Scenario>, Failure> {
        Ok(Arc::new(self.library.load(name, sets)?))
    }

    /// The cure of a scenario, if it names one.
    pub fn cure(&self, scenario: &Scenario) -> Result<Option<Arc<Scenario>>, Failure> {
        let cure = scenario.shows.as_ref().and_then(|s| s.cure.as_deref());
        cure.map(|name| self.scenario(name, &[])).transpose()
    }

    /// Whether the scenario, which was asked for by this name or path, is the `cure` of the one it is `like`.
    pub fn is_cure(&self, asked: &str, scenario: &Scenario) -> bool {
        let like = &scenario.head.like.0;
        let file = if is_toml(like) { like.clone() } else { format!("{like}.toml") };
        let beside = Path::new(asked).with_file_name(file);
        let base = if is_toml(asked) && beside.is_file() {
            beside.display().to_string()
        } else {
            like.clone()
        };
        let cure = self.scenario(&base, &[]).and_then(|base| self.cure(&base));
        !like.is_empty()
            && cure.is_ok_and(|cure| cure.is_some_and(|cure| cure.name == scenario.name))
    }

    /// Options of a run with these changes. Without a seed that was typed, it is the plan's, else that of
    /// the environment, else 0.
    pub fn options(
        &self,
        scenario: &Scenario,
        seed: Option<u64>,
        changes: &Changes,
        trace: Trace,
    ) -> Result<Options, Failure> {
        let node = self.registry.node(&scenario.cluster.node.0).expect("resolved");
        for word in &changes.plants {
            let plants = node.plants.iter().map(|p| p.0);
            known(word, plants, &format!("node `{}` has no plant", node.word))?;
        }
        for word in &changes.mute {
            known(word, self.registry.checks.iter().map(|c| c.word), "there is no check")?;
        }
        let plan = changes.plan.as_deref().map(|path| self.plan(path, scenario)).transpose()?;
        if let Some(expect) = plan.as_ref().and_then(|plan| plan.expect.as_ref()) {
            crate::replay::check_applied(changes, expect)?;
        }
        let planned = plan.as_ref().and_then(|p| p.seed);
        let planned_branch = plan.as_ref().and_then(|p| p.branch);
        let seed = seed_or_default(seed.or(planned)).map_err(Failure::usage)?;
        Ok(Options {
            weave: changes.interleaving,
            plants: changes.plants.clone(),
            mute: changes.mute.clone(),
            trace,
            plan,
            branch: changes.branch.or(planned_branch),
            ..Options::seed(seed)
        })
    }

    /// A plan file, which must be of this scenario if it says of which it is.
    pub fn plan(&self, path: &Path, scenario: &Scenario) -> Result<Plan, Failure> {
        let name = path.display().to_string();
        let text = text::read(path)?;
        let plan = Plan::parse(&name, &text, self.registry, scenario.cluster.hosts);
        let plan = plan.map_err(|p| Failure::data(join(&p)))?;
        match &plan.scenario {
            Some(of) if *of != scenario.name => Err(Failure::data(format!(
                "{name}: plan.scenario: this is a plan of `{of}`, not of `{}`",
                scenario.name
            ))),
            _ => Ok(plan),
        }
    }
}

/// Refuses a word that is not among those there are.
pub fn known<'a>(
    word: &str,
    words: impl IntoIterator<Item = &'a str>,
    complaint: &str,
) -> Result<(), Failure> {
    let words: Vec<&str> = words.into_iter().collect();
    if words.contains(&word) {
        return Ok(());
    }
    let hint = match nearest(word, words.iter().copied()) {
        Some(near) => format!("; did you mean `{near}`?"),
        None if words.is_empty() => "; there are none".to_string(),
        None => format!("; there are: {}", words.join(", ")),
    };
    Err(Failure::usage(format!("{complaint} `{word}`{hint}")))
}

/// The worst of several exit codes: the lowest that is not zero.
pub fn worst(codes: impl IntoIterator<Item = i32>) -> i32 {
    codes.into_iter().filter(|c| *c != exit::OK).min().unwrap_or(exit::OK)
}

/// Writes a file so that nobody ever sees half of it. What a link stands for is written and not the link,
/// and what is no file, a device or a pipe, is written to and not replaced.
pub fn write_whole(path: &Path, text: &str) -> Result<(), Failure> {
    write_whole_by(path, |file| file.write_all(text.as_bytes()))
}

/// The same for what is written piece by piece.
pub fn write_whole_by(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> std::io::Result<()>,
) -> Result<(), Failure> {
    let path = &fs::canonicalize(path).unwrap_or_else(|_| path.to_path_buf());
    let write_to = |path: &Path| {
        let mut file = BufWriter::new(fs::File::create(path)?);
        write(&mut file).and_then(|()| file.flush())
    };
    if fs::metadata(path).is_ok_and(|there| !there.is_file()) {
        return write_to(path).map_err(|e| Failure::io(path, &e));
    }
    let mut name = path.as_os_str().to_os_string();
    name.push(format!(".{}.tmp", std::process::id()));
    let partial = PathBuf::from(name);
    let written = write_to(&partial).and_then(|()| fs::rename(&partial, path));
    written.map_err(|e| {
        let _ = fs::remove_file(&partial);
        Failure::io(path, &e)
    })
}

/// Refuses a place where no file can be written, before the work is done that is to fill it; and a file that
/// is there and of another kind by its ending and its first bytes, as the profile that was just read.
pub fn writable(path: &Path, kind: &str) -> Result<(), Failure> {
    let begins = |head: &[u8]| {
        let mut first = vec![0; head.len()];
        fs::File::open(path).is_ok_and(|mut file| file.read_exact(&mut first).is_ok())
            && first == head
    };
    let heads = [("html", b"<!doctype html>".as_slice()), ("json", b"[\n{"), ("edn", b"{:index")];
    if path.is_file()
        && path.extension().is_some_and(|own| !own.eq_ignore_ascii_case(kind))
        && !heads.iter().any(|(of, head)| *of == kind && begins(head))
    {
        let text = format!("{} is there, and is no .{kind} file: name another", path.display());
        return Err(Failure::usage(text));
    }
    let tried = match fs::File::create_new(path) {
        Ok(_) => fs::remove_file(path),
        Err(_) if path.is_dir() => Err(std::io::ErrorKind::IsADirectory.into()),
        Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        Err(e) => Err(e),
    };
    tried.map_err(|e| Failure::io(path, &e))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_devices_stay_what_they_are() {
        let dir = std::env::temp_dir().join(format!("wavetank-write-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let file = dir.join("file");
        let link = dir.join("link");
        fs::write(&file, "old").unwrap();
        std::os::unix::fs::symlink(&file, &link).unwrap();
        write_whole(&link, "new").unwrap();
        assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
        assert_eq!(fs::read_to_string(&file).unwrap(), "new");
        write_whole(Path::new("/dev/null"), "gone").unwrap();
        assert!(!fs::metadata("/dev/null").unwrap().is_file());
        fs::remove_dir_all(&dir).unwrap();
    }

    #[test]
    fn the_lowest_failure_wins() {
        assert_eq!(worst([0, 5, 2, 8]), 2);
        assert_eq!(worst([0, 0]), 0);
    }

    #[test]
    fn unknown_words_name_the_nearest() {
        let error = known("vote_befor_fsync", ["vote_before_fsync"], "no plant").unwrap_err();
        assert_eq!(error.code, exit::USAGE);
        assert!(error.text.contains("did you mean `vote_before_fsync`?"), "{}", error.text);
    }
}
