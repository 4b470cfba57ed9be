//! Gets images from a local Docker or Podman.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::digest::Digest;
use crate::error::{Error, Result};
use crate::reference::shell_quote;

/// The command-line client of a container engine.
pub(crate) struct Engine {
    pub name: &'static str,
    pub program: PathBuf,
}

impl Engine {
    /// The engines on the `PATH`, in order of preference.
    pub fn installed() -> Vec<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let find = |name| {
            let mut candidates = std::env::split_paths(&path).map(|it| it.join(name));
            Some(Self { name, program: candidates.find(|it| it.is_file())? })
        };
        ["docker", "podman"].into_iter().filter_map(find).collect()
    }

    /// The engine's id of an image. It need not be the digest of the configuration.
    pub fn image_id(&self, image: &str) -> Result<Digest> {
        let arguments = ["image", "inspect", "--format", "{{.Id}}", image];
        run(Command::new(&self.program).args(arguments))
            .and_then(|id| Digest::try_from(id).map_err(Error))
            .map_err(|error| error.within(format_args!("`{} image inspect` failed", self.name)))
    }

    /// Saves by id, because a concurrent build may move the tag.
    pub fn save(&self, id: &Digest, file: &Path) -> Result<()> {
        run(Command::new(&self.program).args(["save", "-o"]).arg(file).arg(id.to_string()))
            .map(drop)
            .map_err(|error| error.within(format_args!("`{} save {id}` failed", self.name)))
    }
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.output().map_err(|error| Error(error.to_string()))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(Error(format!("{} ({})", stderr.trim(), output.status)));
    }
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Tells the user how to save `image` to `file`. `failures` has one element per installed engine.
pub(crate) fn not_found(image: &str, file: &Path, failures: &[String]) -> Error {
    let reason = match failures {
        [] => "neither docker nor podman is on the PATH".to_owned(),
        _ => failures.join(", and "),
    };
    // Without a tag, `docker save` writes every tag of the repository.
    let has_tag = image.rsplit('/').next().is_some_and(|name| name.contains(':'));
    let tag = if has_tag { "" } else { ":latest" };
    let directory = shell_quote(file.parent().unwrap_or(file));
    let file = shell_quote(file);
    Error(format!(
        "there is no file {file}, and {reason}. Save the image with:\n    \
         docker pull --platform linux/amd64 {image}{tag}  # or build it\n    \
         mkdir -p {directory}\n    \
         docker save -o {file} {image}{tag}"
    ))
}
