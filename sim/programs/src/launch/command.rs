//! Builds a host's [`Program`] from a command line: splits it by shell rules, looks up the
//! executable as a shell would, and expands per-host placeholders.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use host::Members;
use util::{Invalid, invalid};

use super::search_path::{find_command, find_on_search_path, is_virtualenv_bin, program_path};
use super::visibility::{
    directories_of_files, directories_of_libraries, directories_of_search_paths,
};
use super::{Launch, Placeholders, Project, ProjectSettings};
use crate::{Journal, Program, assertions};

/// LeakSanitizer would try to trace the process, which already has a tracer.
pub(super) const NO_LEAK_DETECTION: &str = "LSAN_OPTIONS=detect_leaks=0";
/// The environment of every program outside an image, apart from `PATH`.
const ENVIRONMENT: &[&str] =
    &["HOME=/data", "USER=user", "LANG=C.UTF-8", "TZ=UTC", NO_LEAK_DETECTION];

fn split(line: &str) -> Result<Vec<String>, Invalid> {
    require_command(line, shlex::split(&super::placeholders::unescape(line)))
}

/// Checks the result of splitting `line`.
pub(super) fn require_command(
    line: &str,
    words: Option<Vec<String>>,
) -> Result<Vec<String>, Invalid> {
    match words {
        Some(words) if !words.is_empty() => Ok(words),
        Some(_) => Err("the command is missing".into()),
        None => Err(invalid!("unclosed quotation mark in `{line}`")),
    }
}

/// Returns the path of a command line's executable, or an error if it cannot run in the simulator.
pub fn find(line: &str) -> Result<PathBuf, Invalid> {
    find_in(line, &ProjectSettings::default().directory()?)
}

/// Like [`find`], for a command whose paths are relative to `directory`.
pub fn find_in(line: &str, directory: &Path) -> Result<PathBuf, Invalid> {
    let path = find_executable(&split(line)?[0], directory)?;
    crate::inspect::read_executable(&path, directory)?;
    Ok(path)
}

/// Like [`find_in`], with the search path and the directory of `settings`.
pub(super) fn find_with(line: &str, settings: &ProjectSettings) -> Result<PathBuf, Invalid> {
    let path = locate(&split(line)?[0], settings)?;
    crate::inspect::read_executable(&path, &settings.directory()?)?;
    Ok(path)
}

/// Like [`find_executable`], with the search path of `settings`. An error says how to install the
/// program.
fn locate(name: &str, settings: &ProjectSettings) -> Result<PathBuf, Invalid> {
    let directory = settings.directory()?;
    let search_path = &settings.path.0;
    let found = if search_path.is_empty() || name.contains('/') {
        find_executable(name, &directory)
    } else {
        find_on_search_path(search_path, name, &directory)
            .ok_or_else(|| invalid!("there is no program `{name}` in `{search_path}`"))
    };
    found.map_err(|why| match settings.install.0.as_str() {
        "" => why,
        command => invalid!("{why}; to install it, run `{command}`"),
    })
}

/// Resolves a path, or looks up a name. Symbolic links stay, because some programs act on the name
/// by which they are called.
pub(crate) fn find_executable(name: &str, directory: &Path) -> Result<PathBuf, Invalid> {
    if !name.contains('/') {
        let hint = if directory.join(name).is_file() {
            format!("; did you mean `./{name}`?")
        } else {
            String::new()
        };
        return find_command(name, directory)
            .ok_or(invalid!("there is no program `{name}` on the PATH{hint}"));
    }
    let path: PathBuf = directory.join(name).components().collect();
    let file = path.metadata().ok().filter(|file| file.is_file());
    if file.ok_or(format!("there is no file `{name}`"))?.mode() & 0o111 == 0 {
        return Err(invalid!("`{name}` is not executable; run `chmod +x {name}`"));
    }
    Ok(path)
}

/// The executable, and the files that the arguments name by absolute path.
pub(super) fn named_files(program: &Program) -> Vec<PathBuf> {
    let paths = [&program.path].into_iter().chain(program.args.iter().skip(1)).map(PathBuf::from);
    paths.filter(|path| path.is_absolute() && path.is_file()).collect()
}

/// A program with the default of everything else.
pub(super) fn program(path: String, args: Vec<String>, members: &Members) -> Program {
    Program {
        path,
        args,
        env: ENVIRONMENT.iter().map(|variable| variable.to_string()).collect(),
        folder: "/data".into(),
        files: BTreeMap::new(),
        shown: Vec::new(),
        members: members.clone(),
        journal: Journal::default(),
        cores: 2,
        framed: false,
        ends_with_first: false,
        run: 0,
    }
}

pub(super) fn prepare(
    line: &str,
    placeholders: &Placeholders<'_>,
    settings: &ProjectSettings,
) -> Result<Launch, Invalid> {
    let directory = settings.directory()?;
    let mut args = placeholders.split_command(line)?;
    let executable = locate(&args[0], settings)?;
    // The program starts in another directory, so relative paths would not lead to these files. A
    // name that was looked up stays if the program's own `PATH` leads to the same place.
    if args[0].contains('/') || !executable.starts_with("/usr") || !settings.path.0.is_empty() {
        args[0] = executable.display().to_string();
    }
    for arg in args[1..].iter_mut().filter(|_| !settings.copy_project) {
        let path: PathBuf = directory.join(&*arg).components().collect();
        if !arg.starts_with('/') && path.is_file() {
            *arg = path.display().to_string();
        }
    }
    let mut program = program(executable.display().to_string(), args, placeholders.members());
    let files = named_files(&program);
    let is_explicit = !settings.project.0.is_empty() || settings.copy_project;
    let project =
        if is_explicit { Project::at(&directory) } else { Project::around(&directory, &files) };
    program.env.extend(assertions::environment());
    program.env.push(format!("PATH={}", program_path(&executable, &project.directory)));
    if imports_from_working_directory(line, &executable) {
        program.env.push(format!("PYTHONPATH={}", project.directory.display()));
    }
    program.shown = directories_of_files(&files);
    program.shown.extend(directories_of_search_paths(&program.args));
    program.shown.extend(directories_of_libraries(&executable));
    if directory != Path::new("/") {
        program.shown.push(directory.display().to_string());
    }
    Ok(Launch {
        copies_project: settings.copy_project,
        ..Launch::with_empty_disk(program, project)
    })
}

/// Whether the command is Python that would find modules in the shell's working directory: with
/// `-m` or `-c`, or as a server from a virtualenv, such as `uvicorn app:app`.
fn imports_from_working_directory(line: &str, executable: &Path) -> bool {
    let is_python =
        |word: &str| word.rsplit('/').next().is_some_and(|name| name.starts_with("python"));
    let words = line.split(|c: char| c.is_whitespace() || c == '\'' || c == '"');
    let options = words.skip_while(|word| !is_python(word)).skip(1);
    let mut options = options.take_while(|word| word.starts_with('-') || word.is_empty());
    let is_console_script = executable.parent().is_some_and(is_virtualenv_bin)
        && !is_python(&executable.to_string_lossy());
    is_console_script
        || options.any(|option| !option.starts_with("--") && option.contains(['m', 'c']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_cause() {
        assert_eq!(split("a 'b c'").unwrap(), ["a", "b c"]);
        assert!(split("a 'b").unwrap_err().contains("quotation"));
        assert!(split("  ").unwrap_err().contains("missing"));
        assert!(find("no-such-program").unwrap_err().contains("no program `no-such-program`"));
        assert!(find("./no-such-file").unwrap_err().contains("no file"));
    }

    #[test]
    fn python_imports_from_the_project_only_where_a_shell_would() {
        let imports = |line| imports_from_working_directory(line, Path::new("/usr/bin/true"));
        assert!(imports("python3 -u -m pkg"));
        assert!(imports("sh -c 'exec .venv/bin/python -um pkg'"));
        assert!(!imports("python3 app.py -m 3"));
        assert!(!imports("sh -c true"));
    }
}
