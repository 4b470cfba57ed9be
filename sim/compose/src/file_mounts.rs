//! Secrets and configs.

use crate::diagnostics::Diagnostics;
use crate::error::Result;
use crate::keys;
use crate::model::{MountSource, Ownership};
use crate::node::Node;
use crate::scalar::{count, mode};

/// The source of the secret or config that `entry` refers to, given its top-level `definition`.
/// Returns `None` if it has no content, for which Compose creates no file.
pub(crate) fn source(
    entry: &Node,
    definition: &Node,
    diagnostics: &mut Diagnostics,
) -> Result<Option<MountSource>> {
    keys::FILE_REFERENCE.check(entry, diagnostics);
    keys::FILE_DEFINITION.check(definition, diagnostics);
    if let Some(file) = definition.get("file") {
        let path = file.path()?;
        if file.is_empty() || !path.is_file() && !path.is_dir() {
            return Err(file.error(format!("{} does not exist; create it", path.display())));
        }
        return Ok(Some(MountSource::Bind(path)));
    }
    let text = match (definition.get("content"), definition.get("environment")) {
        (Some(content), _) => content.text()?,
        (None, Some(variable)) => {
            let name = variable.text()?;
            let value = diagnostics.variables.look_up(name, &[&variable.file.variables]);
            value.ok_or_else(|| {
                variable.error(format!("set {name} in the environment or in .env"))
            })?
        }
        // The refused key has been reported.
        (None, None) if definition.get("external").is_some() => "",
        (None, None) => return Err(definition.error("needs `file`, `content` or `environment`")),
    };
    diagnostics.budget.charge(text.len()).map_err(|cause| entry.error(cause))?;
    let ownership = Ownership {
        mode: entry.field("mode", mode)?,
        uid: entry.field("uid", count)?,
        gid: entry.field("gid", count)?,
    };
    Ok((!text.is_empty()).then(|| MountSource::Inline { text: text.to_owned(), ownership }))
}
