//! Volumes, bind mounts, secrets and configs, and the check that hosts share no files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::diagnostics::Diagnostics;
use crate::error::{Result, suggest};
use crate::keys;
use crate::model::{Mount, MountSource};
use crate::node::{Node, clean};
use crate::scalar::boolean;

/// Converts the mounts of all services and tracks what they share.
pub(crate) struct MountTable<'a> {
    root: &'a Node,
    volumes: BTreeMap<&'a str, Vec<MountUse<'a>>>,
    binds: BTreeMap<PathBuf, Vec<MountUse<'a>>>,
}

#[derive(Clone, Copy)]
struct MountUse<'a> {
    entry: &'a Node,
    service: &'a str,
    replicas: u32,
    is_read_only: bool,
}

impl<'a> MountTable<'a> {
    pub fn new(root: &'a Node) -> Self {
        Self { root, volumes: BTreeMap::new(), binds: BTreeMap::new() }
    }

    pub fn add_service(
        &mut self,
        service: &'a str,
        node: &'a Node,
        replicas: u32,
        diagnostics: &mut Diagnostics,
    ) -> Vec<Mount> {
        // Merging appends, so the last entry for a target overrides the earlier ones.
        let mut entries = BTreeMap::new();
        for section in ["volumes", "tmpfs", "configs", "secrets"] {
            for entry in node.items_of(section) {
                match target(section, entry) {
                    Ok(target) => _ = entries.insert(target, (section, entry)),
                    Err(error) => diagnostics.error(error),
                }
            }
        }
        let mut mounts = Vec::new();
        for (target, (section, entry)) in entries {
            let is_file = matches!(section, "configs" | "secrets");
            let is_read_only =
                diagnostics.recover(entry.field("read_only", boolean)).unwrap_or(is_file);
            let source = if is_file {
                self.file_source(section, entry, diagnostics)
            } else {
                self.source(MountUse { entry, service, replicas, is_read_only }, diagnostics)
            };
            match source {
                Ok(source) => mounts.push(Mount { target, source, is_read_only }),
                Err(error) => diagnostics.error(error),
            }
        }
        mounts
    }

    fn source(
        &mut self,
        usage: MountUse<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<MountSource> {
        let entry = usage.entry;
        keys::MOUNT.check(entry, diagnostics);
        match entry.require("type")?.text()? {
            "tmpfs" => Ok(MountSource::Tmpfs),
            "volume" if entry.get("source").is_none_or(Node::is_empty) => Ok(MountSource::Volume),
            "volume" => self.named_volume(usage, diagnostics),
            "bind" => {
                let may_create =
                    entry.field("bind", |it| it.field("create_host_path", boolean))?.flatten();
                let path =
                    real_path(entry.require("source")?, may_create.unwrap_or(true), diagnostics)?;
                self.binds.entry(path.clone()).or_default().push(usage);
                Ok(MountSource::Bind(path))
            }
            other => {
                Err(entry
                    .error(format!("type `{other}` is not supported; use bind, volume or tmpfs")))
            }
        }
    }

    fn named_volume(
        &mut self,
        usage: MountUse<'a>,
        diagnostics: &mut Diagnostics,
    ) -> Result<MountSource> {
        let (key, definition) = self.definition("volumes", usage.entry)?;
        keys::VOLUME_DEFINITION.check(definition, diagnostics);
        let name = definition.field("name", Node::text)?.unwrap_or(key);
        self.volumes.entry(name).or_default().push(usage);
        if definition.get("external").is_some_and(|it| boolean(it) != Ok(false)) {
            diagnostics.note(format!("the external volume `{name}` starts without its real data"));
        }
        let Some(options) = definition.get("driver_opts").filter(|it| !it.is_empty()) else {
            return Ok(MountSource::Volume);
        };
        if options.field("type", Node::text)? == Some("tmpfs") {
            Ok(MountSource::Tmpfs)
        } else if options.field("o", Node::text)?.is_some_and(|flags| flags.contains("bind")) {
            real_path(options.require("device")?, false, diagnostics).map(MountSource::Bind)
        } else {
            Err(options.error("only bind and tmpfs are supported; remove the options"))
        }
    }

    fn file_source(
        &self,
        section: &str,
        entry: &'a Node,
        diagnostics: &mut Diagnostics,
    ) -> Result<MountSource> {
        let keys = if section == "secrets" { keys::SECRET } else { keys::CONFIG };
        keys.check(entry, diagnostics);
        let (name, definition) = self.definition(section, entry)?;
        keys::FILE_DEFINITION.check(definition, diagnostics);
        let file = definition
            .get("file")
            .ok_or_else(|| entry.error(format!("`{name}` needs a `file`")))?;
        real_path(file, false, diagnostics).map(MountSource::Bind)
    }

    /// The name and the top-level definition of the source of `entry`.
    fn definition(&self, section: &str, entry: &'a Node) -> Result<(&'a str, &'a Node)> {
        let name = entry.require("source")?.text()?;
        if let Some(definition) = self.root.field(section, Node::map)?.and_then(|it| it.get(name)) {
            return Ok((name, definition));
        }
        let names = self.root.entries_of(section).map(|(name, _)| name.as_str());
        let advice = suggest(name, names, "add it there");
        Err(entry.error(format!("`{name}` is not in the top-level `{section}`; {advice}")))
    }

    pub fn check_sharing(&self, diagnostics: &mut Diagnostics) {
        for (name, uses) in &self.volumes {
            if let Some((writer, users)) = shared_writer(uses) {
                diagnostics.error(writer.error(format!(
                    "the writable volume `{name}` is shared by {users}, but simulated mounts \
                     cannot share files; use a separate or anonymous volume for each mount"
                )));
            }
        }
        for path in self.binds.keys() {
            let enclosing = path.ancestors().filter_map(|ancestor| self.binds.get(ancestor));
            let uses: Vec<_> = enclosing.flatten().copied().collect();
            if uses.iter().any(|it| it.service != uses[0].service || it.replicas > 1)
                && let Some((_, users)) = shared_writer(&uses)
            {
                diagnostics.note(format!(
                    "{} is mounted by {users}; each gets a copy and sees only its own writes",
                    path.display()
                ));
            }
        }
    }
}

/// If a source is mounted more than once and is writable, returns a writer and a list of all users.
fn shared_writer<'a>(uses: &[MountUse<'a>]) -> Option<(&'a Node, String)> {
    let running: Vec<_> = uses.iter().filter(|it| it.replicas > 0).collect();
    let writer = running.iter().find(|it| !it.is_read_only)?;
    let users = running.iter().map(|it| match it.replicas {
        1 => format!("`{}`", it.service),
        replicas => format!("{replicas} replicas of `{}`", it.service),
    });
    (running.len() > 1 || writer.replicas > 1)
        .then(|| (writer.entry, Vec::from_iter(users).join(" and ")))
}

fn target(section: &str, entry: &Node) -> Result<String> {
    let (base, node) = match section {
        "secrets" => ("/run/secrets", entry.require("target").or(entry.require("source"))?),
        "configs" => ("/", entry.require("target").or(entry.require("source"))?),
        _ => ("/", entry.require("target")?),
    };
    let target = clean(&Path::new(base).join(node.text()?));
    if target == Path::new("/") {
        return Err(node.error("cannot mount at `/`; give a path below it"));
    }
    Ok(target.display().to_string())
}

/// The source of a bind mount, which must be possible to copy.
fn real_path(node: &Node, may_be_missing: bool, diagnostics: &mut Diagnostics) -> Result<PathBuf> {
    if node.is_empty() {
        return Err(node.error("the path is empty; give a file or a directory"));
    }
    let path = node.path()?;
    let shown = path.display();
    // Names are checked too, so that the result is the same where the socket does not exist.
    if has_special_name(&path)
        || path
            .canonicalize()
            .is_ok_and(|real| has_special_name(&real) || !real.is_file() && !real.is_dir())
    {
        return Err(node.error(format!(
            "cannot copy {shown}, which is or contains a socket, a device or kernel state; \
             remove the mount, or disable the service with `profiles`"
        )));
    }
    if !path.exists() {
        if !may_be_missing {
            return Err(node.error(format!("{shown} does not exist; create it")));
        }
        diagnostics
            .note(node.error(format!("{shown} does not exist, so it is an empty directory")));
    }
    Ok(path)
}

fn has_special_name(path: &Path) -> bool {
    // Below /dev/shm are ordinary files, which may include the project.
    let is_in_shm = path.parent().is_some_and(|parent| parent.starts_with("/dev/shm"));
    !is_in_shm && ["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it))
        || ["/", "/run", "/var/run"].iter().any(|it| path == Path::new(it))
        || path.extension().is_some_and(|it| it == "sock")
}
