//! Volumes, bind mounts and tmpfs mounts.

use std::collections::BTreeMap;
use std::path::Path;

use crate::diagnostics::Diagnostics;
use crate::error::{Result, suggest};
use crate::model::{Mount, MountSource, Ownership};
use crate::node::{Node, clean};
use crate::normalize::TMPFS_OPTIONS_KEY;
use crate::scalar::{boolean, mode, parse_size, size_bytes};
use crate::{file_mounts, keys};

/// Converts the mounts of one service.
pub(crate) struct MountReader<'a> {
    pub root: &'a Node,
    pub service: &'a str,
    pub diagnostics: &'a mut Diagnostics,
}

impl<'a> MountReader<'a> {
    pub fn read(mut self, service: &'a Node) -> Vec<Mount> {
        // Merging appends, so the last entry for a target overrides the earlier ones.
        let mut entries = BTreeMap::new();
        for section in ["volumes", "tmpfs", "configs", "secrets"] {
            for entry in service.items_of(section) {
                match target(section, entry) {
                    Ok(target) => _ = entries.insert(target, (section, entry)),
                    Err(error) => self.diagnostics.error(error),
                }
            }
        }
        let mut mounts = Vec::new();
        for (target, (section, entry)) in entries {
            let is_file = matches!(section, "configs" | "secrets");
            let source = if is_file {
                self.definition(section, entry)
                    .and_then(|(_, it)| file_mounts::source(entry, it, self.diagnostics))
            } else {
                self.source(entry).map(Some)
            };
            let Some(source) = self.diagnostics.recover(source) else { continue };
            // Compose copies inline content into the container, where its mode alone protects it.
            let is_read_only = self
                .diagnostics
                .recover(entry.field("read_only", boolean))
                .unwrap_or(is_file && matches!(source, MountSource::Bind(_)));
            mounts.push(Mount { target, source, is_read_only });
        }
        mounts
    }

    fn source(&mut self, entry: &'a Node) -> Result<MountSource> {
        keys::MOUNT.check(entry, self.diagnostics);
        match entry.require("type")?.text()? {
            "tmpfs" => tmpfs_of_entry(entry),
            "volume" if entry.get("source").is_none_or(Node::is_empty) => volume(entry, None),
            "volume" => self.named_volume(entry),
            "bind" => {
                let may_create =
                    entry.field("bind", |it| it.field("create_host_path", boolean))?.flatten();
                self.bind(entry.require("source")?, may_create.unwrap_or(true))
            }
            other => {
                Err(entry
                    .error(format!("type `{other}` is not supported; use bind, volume or tmpfs")))
            }
        }
    }

    fn named_volume(&mut self, entry: &'a Node) -> Result<MountSource> {
        let (key, definition) = self.definition("volumes", entry)?;
        keys::VOLUME_DEFINITION.check(definition, self.diagnostics);
        let name = definition.field("name", Node::text)?.unwrap_or(key);
        if definition.get("external").is_some_and(|it| boolean(it) != Ok(false)) {
            let note = format!("the external volume `{name}` starts without its real data");
            self.diagnostics.note(note);
        }
        let Some(options) = definition.get("driver_opts").filter(|it| !it.is_empty()) else {
            return volume(entry, Some(name));
        };
        let flags = options.field("o", Node::text)?.unwrap_or_default();
        if options.field("type", Node::text)? == Some("tmpfs") {
            // The volume driver mounts it without the `noexec` of a container's own tmpfs.
            tmpfs(options, Some(name), &format!("exec,{flags}"))
        } else if flags.contains("bind") {
            self.bind(options.require("device")?, false)
        } else {
            Err(options.error("only bind and tmpfs are supported; remove the options"))
        }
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

    /// A bind mount, whose source must be possible to copy.
    fn bind(&mut self, source: &Node, may_be_missing: bool) -> Result<MountSource> {
        if source.is_empty() {
            return Err(source.error("the path is empty; give a file or a directory"));
        }
        let path = source.path()?;
        let shown = path.display();
        let service = self.service;
        let leave_out = format!("leave the service out with `--scale {service}=0`");
        if ["docker.sock", "podman.sock"].iter().any(|name| path.ends_with(name)) {
            return Err(source.error(format!(
                "`{service}` needs the Docker socket, and a simulation has no container engine; \
                 {leave_out}, or remove the mount"
            )));
        }
        // Names are checked too, so that the result is the same where the socket does not exist.
        if has_special_name(&path)
            || path
                .canonicalize()
                .is_ok_and(|real| has_special_name(&real) || !real.is_file() && !real.is_dir())
        {
            return Err(source.error(format!(
                "cannot copy {shown}, which is or contains a socket, a device or kernel state; \
                 remove the mount, or {leave_out}"
            )));
        }
        if !path.exists() {
            if !may_be_missing {
                return Err(source.error(format!("{shown} does not exist; create it")));
            }
            self.diagnostics.note(source.error(format!(
                "{shown} does not exist, so it is an empty directory that belongs to root"
            )));
        }
        Ok(MountSource::Bind(path))
    }
}

/// The entries of `volumes_from`: services, each with whether its mounts become read-only.
pub(crate) fn volumes_from(service: &Node) -> Result<Vec<(&Node, &str, bool)>> {
    let mut entries = Vec::new();
    for item in service.items_of("volumes_from") {
        let text = item.text()?;
        let (name, access) = text.split_once(':').unwrap_or((text, "rw"));
        if !matches!(access, "ro" | "rw") {
            return Err(item.error(format!("expected SERVICE or SERVICE:ro, not `{text}`")));
        }
        entries.push((item, name, access == "ro"));
    }
    Ok(entries)
}

fn volume(entry: &Node, name: Option<&str>) -> Result<MountSource> {
    let option = |key| entry.get("volume").and_then(|options| options.get(key));
    let subpath = clean(option("subpath").map(Node::text).transpose()?.unwrap_or("").as_ref());
    Ok(MountSource::Volume {
        name: name.map(str::to_owned),
        subpath: subpath.iter().skip(1).collect(),
        is_populated: option("nocopy").map(boolean).transpose()? != Some(true),
    })
}

fn tmpfs_of_entry(entry: &Node) -> Result<MountSource> {
    let mut options = entry.field(TMPFS_OPTIONS_KEY, Node::text)?.unwrap_or_default().to_owned();
    if let Some(long) = entry.get("tmpfs") {
        options.extend(long.field("size", size_bytes)?.map(|bytes| format!(",size={bytes}")));
        options.extend(long.field("mode", mode)?.map(|mode| format!(",mode={mode:o}")));
    }
    tmpfs(entry, None, &options)
}

/// `options` are those of mount(8). Source: tmpfs(5).
fn tmpfs(node: &Node, name: Option<&str>, options: &str) -> Result<MountSource> {
    let mut size_bytes = None;
    let mut ownership = Ownership::default();
    let mut allows_exec = false;
    for option in options.split(',') {
        let invalid = || node.error(format!("`{option}` is not a valid option of a tmpfs"));
        let number =
            |text, radix| u32::from_str_radix(text, radix).map(Some).map_err(|_| invalid());
        match option.split_once('=').unwrap_or((option, "")) {
            // A share of the memory is more than a run can fill.
            ("size", share) if share.ends_with('%') => size_bytes = None,
            ("size", size) => size_bytes = Some(parse_size(size).ok_or_else(invalid)?),
            ("mode", mode) => ownership.mode = number(mode, 8)?,
            ("uid", uid) => ownership.uid = number(uid, 10)?,
            ("gid", gid) => ownership.gid = number(gid, 10)?,
            (flag @ ("exec" | "noexec"), _) => allows_exec = flag == "exec",
            _ => {}
        }
    }
    let size_bytes = size_bytes.filter(|bytes| *bytes > 0);
    Ok(MountSource::Tmpfs { name: name.map(str::to_owned), size_bytes, ownership, allows_exec })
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

fn has_special_name(path: &Path) -> bool {
    // Below /dev/shm are ordinary files, which may include the project.
    let is_in_shm = path.parent().is_some_and(|parent| parent.starts_with("/dev/shm"));
    !is_in_shm && ["/dev", "/proc", "/sys"].iter().any(|it| path.starts_with(it))
        || ["/", "/run", "/var/run"].iter().any(|it| path == Path::new(it))
        || path.extension().is_some_and(|it| it == "sock")
}
