//! Reads `.env` files and those of `env_file`.

use std::path::{Path, PathBuf};

use crate::diagnostics::Diagnostics;
use crate::error::{Error, Result};
use crate::interpolate::interpolate;
use crate::node::Variables;

#[derive(Clone, Copy)]
pub(crate) enum EnvFormat {
    /// With quotes, comments after values, and interpolation.
    Compose,
    /// A value is the rest of its line.
    Raw,
}

/// The `.env` of a directory. A Python virtual environment may have the same name.
pub(crate) fn default_file(directory: &Path) -> Option<PathBuf> {
    Some(directory.join(".env")).filter(|path| path.is_file())
}

/// Returns `outer` with the variables that only `files` define.
pub(crate) fn with_defaults(
    outer: &Variables,
    files: &[PathBuf],
    diagnostics: &mut Diagnostics,
) -> Result<Variables> {
    let mut variables = Variables::new();
    for file in files {
        read(file, EnvFormat::Compose, &[outer], &mut variables, diagnostics)?;
    }
    variables.extend(outer.clone());
    Ok(variables)
}

/// Adds the definitions of a file to `variables`. References prefer `outer` to earlier definitions.
pub(crate) fn read(
    path: &Path,
    format: EnvFormat,
    outer: &[&Variables],
    variables: &mut Variables,
    diagnostics: &mut Diagnostics,
) -> Result<()> {
    let text = diagnostics.budget.read_lossy(path)?;
    let mut remaining = text.trim_start();
    while !remaining.is_empty() {
        if remaining.starts_with('#') {
            remaining = split_line(remaining).1.trim_start();
            continue;
        }
        let fail = |cause: &str| {
            let line = text[..text.len() - remaining.len()].matches('\n').count() + 1;
            Error(format!("{}:{line}: {cause}", path.display()))
        };
        let (name, rest) = split_name(remaining).ok_or_else(|| fail("expected NAME=value"))?;
        let (value, rest) = match (rest.strip_prefix(['=', ':']), format) {
            (None, _) => (diagnostics.variables.look_up(name, outer).cloned(), rest),
            (Some(rest), EnvFormat::Raw) => {
                let (line, rest) = split_line(rest);
                (Some(line.to_owned()), rest)
            }
            (Some(rest), EnvFormat::Compose) => {
                let (template, rest) =
                    split_value(rest).ok_or_else(|| fail("add the closing quote"))?;
                let value = interpolate(&template, &[outer, &[variables]].concat(), diagnostics);
                (Some(value.map_err(|cause| fail(&cause))?), rest)
            }
        };
        variables.extend(value.map(|value| (name.to_owned(), value)));
        remaining = rest.trim_start();
    }
    Ok(())
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix("export").filter(|it| it.starts_with([' ', '\t'])).unwrap_or(text);
    let (name, rest) = text.split_at(text.find(['=', ':', '\n']).unwrap_or(text.len()));
    let name = name.trim();
    let is_valid = name.chars().all(|it| it.is_alphanumeric() || "_.-[]".contains(it));
    (is_valid && !name.is_empty()).then_some((name, rest))
}

/// Splits off a value, as a template in which a literal `$` is doubled.
fn split_value(text: &str) -> Option<(String, &str)> {
    let text = text.trim_start_matches([' ', '\t']);
    let mut characters = text.chars();
    let Some(quote @ ('\'' | '"')) = characters.next() else {
        let (line, rest) = split_line(text);
        return Some((line.split(" #").next()?.trim_end().to_owned(), rest));
    };
    let mut value = String::new();
    loop {
        match characters.next()? {
            '\\' => match (characters.next()?, quote) {
                (escaped, _) if escaped == quote => value.push(quote),
                ('$', '"') => value.push_str("$$"),
                (escaped, '"') if let Some(at) = "abfnrtv\\".find(escaped) => {
                    value.push(b"\x07\x08\x0c\n\r\t\x0b\\"[at].into())
                }
                (other, _) => value.extend(['\\', other]),
            },
            other if other != quote => value.push(other),
            '\'' => return Some((value.replace('$', "$$"), characters.as_str())),
            _ => return Some((value, characters.as_str())),
        }
    }
}
