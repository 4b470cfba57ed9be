//! Interprets a reference as a path, a path with a tag, or an image name.

use std::path::{Path, PathBuf};

use crate::archive::looks_like_image;
use crate::error::{Error, Result};

pub(crate) enum Location {
    Archive(PathBuf, Selector),
    /// Only a container engine can have the image. Saving it to `missing_file` would also work.
    Engine {
        missing_file: PathBuf,
    },
}

/// Which image of an archive to use.
#[derive(Debug)]
pub(crate) enum Selector {
    Only,
    /// A full name or just its tag, which must match.
    Tag(String),
    /// The image with this name, or else the only one.
    PreferredName(String),
}

impl Selector {
    pub fn filter<T>(
        &self,
        mut images: Vec<T>,
        names: impl Fn(&T) -> Vec<String>,
    ) -> Result<Vec<T>> {
        let (Self::Tag(wanted) | Self::PreferredName(wanted)) = self else { return Ok(images) };
        let is_wanted = |name: &String| {
            short_name(name) == short_name(wanted)
                || tag(name) == wanted
                || matches!(self, Self::PreferredName(_)) && name == tag(wanted)
        };
        let all: Vec<_> = images.iter().flat_map(&names).collect();
        if all.iter().any(is_wanted) {
            images.retain(|image| names(image).iter().any(is_wanted));
        } else if matches!(self, Self::Tag(_)) {
            return Err(Error(format!("no image is tagged `{wanted}`; use one of {all:?}")));
        }
        Ok(images)
    }
}

fn tag(name: &str) -> &str {
    name.rsplit_once(':').map_or("", |(_, tag)| tag)
}

/// Removes the default registry, namespace and tag.
fn short_name(name: &str) -> &str {
    let name = name.trim_start_matches("docker.io/").trim_start_matches("localhost/");
    name.trim_start_matches("library/").trim_end_matches(":latest")
}

pub(crate) fn locate(reference: &str, directory: &Path) -> Result<Location> {
    let tagged = reference
        .match_indices(':')
        .map(|(at, _)| (&reference[..at], Selector::Tag(reference[at + 1..].to_owned())));
    for (name, selector) in std::iter::once((reference, Selector::Only)).chain(tagged) {
        let path = directory.join(name);
        // A source directory or a binary is often named like the image that is built from it.
        if looks_like_image(&path) || is_spelled_as_path(name) && (path.is_file() || path.is_dir())
        {
            return Ok(Location::Archive(path, selector));
        }
    }
    let untagged = reference.split_once(':').map_or(reference, |(path, _)| path);
    if is_spelled_as_path(untagged) {
        let path = directory.join(untagged);
        let advice = format!("create it with `docker save -o {} IMAGE`", shell_quote(&path));
        return Err(Error(format!("there is no file {}; {advice}", path.display())));
    }
    // The name becomes an argument of `docker`, so it must not look like an option.
    if !reference.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !reference.chars().all(|it| it.is_ascii_alphanumeric() || "._-/:@".contains(it))
    {
        return Err(Error("expected an archive's path or a name such as `postgres:17`".into()));
    }

    let stem = reference.trim_end_matches(":latest").replace(['/', ':', '@'], "_");
    let file = directory.join(format!("images/{stem}.tar"));
    let layout = directory.join("images").join(stem);
    let selector = Selector::PreferredName(reference.to_owned());
    Ok(if file.is_file() {
        Location::Archive(file, selector)
    } else if looks_like_image(&layout) {
        Location::Archive(layout, selector)
    } else {
        Location::Engine { missing_file: file }
    })
}

fn is_spelled_as_path(text: &str) -> bool {
    text.starts_with(['.', '/'])
        || [".tar", ".tar.gz", ".tgz", ".tar.zst"].iter().any(|suffix| text.ends_with(suffix))
}

pub(crate) fn shell_quote(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).unwrap_or_default().into_owned()
}
