//! Determines the files, the variables and the name of a project.

use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::diagnostics::Diagnostics;
use crate::error::{Error, Result};
use crate::interpolate::interpolate;
use crate::node::Variables;
use crate::node::{SourceFile, clean};
use crate::variables::NAME_VARIABLE;
use crate::{dotenv, yaml};

const DEFAULT_FILES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

pub(crate) struct ProjectInputs {
    pub name: String,
    /// There is at least one.
    pub files: Vec<PathBuf>,
    pub directory: PathBuf,
    pub variables: Rc<Variables>,
}

impl ProjectInputs {
    pub fn sources(&self) -> impl Iterator<Item = Rc<SourceFile>> {
        self.files.iter().map(|path| {
            Rc::new(SourceFile {
                path: path.clone(),
                directory: self.directory.clone(),
                variables: self.variables.clone(),
            })
        })
    }
}

pub(crate) fn discover(
    paths: &[PathBuf],
    environment: &Variables,
    diagnostics: &mut Diagnostics,
) -> Result<ProjectInputs> {
    let first =
        paths.first().ok_or_else(|| Error("give a compose file or its directory".into()))?;
    let env_file = dotenv::default_file(&directory_of(first)?);
    let variables = dotenv::with_defaults(environment, env_file.as_slice(), diagnostics)?;
    let mut files = Vec::new();
    for path in paths {
        if path.is_dir() {
            files.extend(default_files(path, &variables, diagnostics)?);
        } else {
            files.push(path.clone());
        }
    }
    let directory = directory_of(&files[0])?;
    if paths.len() == 1
        && DEFAULT_FILES.iter().any(|name| first.ends_with(name))
        && let Some(unread) = first_existing(&directory, &OVERRIDE_FILES)
    {
        diagnostics.note(format!(
            "{} is not read; to apply it, give the directory or both files",
            unread.display()
        ));
    }
    let mut inputs =
        ProjectInputs { name: String::new(), files, directory, variables: variables.into() };
    inputs.name = project_name(&inputs, diagnostics)?;
    Rc::make_mut(&mut inputs.variables).insert(NAME_VARIABLE.into(), inputs.name.clone());
    Ok(inputs)
}

/// The absolute form of a directory, or of the parent of a file.
pub(crate) fn directory_of(path: &Path) -> Result<PathBuf> {
    let absolute =
        std::path::absolute(path).map_err(|error| Error(format!("{path:?}: {error}")))?;
    Ok(clean(&absolute.join(if path.is_dir() { "." } else { ".." })))
}

fn default_files(
    directory: &Path,
    variables: &Variables,
    diagnostics: &mut Diagnostics,
) -> Result<Vec<PathBuf>> {
    let mut setting = |name| {
        diagnostics
            .variables
            .look_up(name, &[variables])
            .map(String::as_str)
            .filter(|it| !it.is_empty())
    };
    if let Some(list) = setting("COMPOSE_FILE") {
        let separator = setting("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
        return Ok(list.split(separator).map(|name| directory.join(name)).collect());
    }
    let main = first_existing(directory, &DEFAULT_FILES).ok_or_else(|| {
        Error(format!("{} has no compose.yaml; give the compose file's path", directory.display()))
    })?;
    Ok([main].into_iter().chain(first_existing(directory, &OVERRIDE_FILES)).collect())
}

fn first_existing(directory: &Path, names: &[&str]) -> Option<PathBuf> {
    names.iter().map(|name| directory.join(name)).find(|path| path.is_file())
}

/// The name needs its own pass over the files, because they can interpolate it.
fn project_name(inputs: &ProjectInputs, diagnostics: &mut Diagnostics) -> Result<String> {
    let mut name = inputs.variables.get(NAME_VARIABLE).cloned().unwrap_or_default();
    if name.is_empty() {
        for file in inputs.sources() {
            for node in
                yaml::parse(&file, &mut diagnostics.budget)?.iter().filter_map(|it| it.get("name"))
            {
                name = interpolate(node.text()?, &[&inputs.variables], diagnostics)
                    .map_err(|cause| node.error(cause))?;
            }
        }
    }
    if name.is_empty() {
        name = inputs.directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
    }
    let valid = name
        .to_lowercase()
        .replace(|it: char| !it.is_ascii_alphanumeric() && !"_-".contains(it), "");
    match valid.trim_start_matches(['_', '-']) {
        "" => Err(Error(format!("`{name}` is not a valid project name; set {NAME_VARIABLE}"))),
        valid => Ok(valid.to_owned()),
    }
}
