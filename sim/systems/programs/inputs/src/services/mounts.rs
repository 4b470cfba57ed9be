//! Turns the mounts of a project into the setting `volumes` of each service, and finds out which of
//! them several containers share.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use compose::{Mount, MountSource, Ownership, Project, Service};
use programs::{Image, NodeKind, escape_option};
use runner::builder::join_words;

use super::Images;
use crate::relative_path::path_from;

/// Source: `DefaultShmSize` in moby's daemon/config.
const SHM_BYTES: u64 = 64 << 20;
const SHM_TARGET: &str = "/dev/shm";

/// Whether the mount is there to keep what a service writes.
pub fn is_meant_to_last(mount: &Mount) -> bool {
    match &mount.source {
        MountSource::Volume { .. } => !mount.is_read_only,
        // A directory with files in it is more often the source code or the configuration.
        MountSource::Bind(path) => {
            !mount.is_read_only
                && !path.is_file()
                && path.read_dir().ok().and_then(|mut it| it.next()).is_none()
        }
        MountSource::Tmpfs { .. } | MountSource::Inline { .. } => false,
    }
}

/// The setting of each service, by name.
pub fn settings(
    project: &Project,
    images: &Images,
    previous_images: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let all: Vec<_> =
        project.services.iter().map(|it| (it, mounts_of(project, images, it))).collect();
    let uses = all.iter().flat_map(|(service, mounts)| {
        std::iter::repeat_n(mounts, service.replicas as usize).flatten()
    });
    let mut sharing = Sharing::of(&uses.collect::<Vec<_>>());
    // An empty directory gives a volume only its owner, so one with files has precedence.
    let mut origins = Vec::new();
    for (service, mounts) in &all {
        let reference = previous_images.get(&service.name).unwrap_or(&service.image);
        for mount in mounts {
            if let MountSource::Volume { name: Some(name), subpath, is_populated: true } =
                &mount.source
                && subpath.as_os_str().is_empty()
                && let Some(id) = images[&service.name].resolve(mount.target.as_ref())
                && let NodeKind::Directory(entries) = &images[&service.name].node(id).kind
            {
                origins.push((
                    entries.is_empty(),
                    name.clone(),
                    (reference.clone(), mount.target.clone()),
                ));
            }
        }
    }
    origins.sort_by_key(|(is_empty, ..)| *is_empty);
    sharing.origins = origins.into_iter().rev().map(|(_, name, origin)| (name, origin)).collect();
    let setting = |(service, mounts): &(&Service, Vec<Mount>)| {
        let word = |mount| sharing.word(mount, &images[&service.name], &project.directory);
        let root = service.is_read_only.then(|| "/:ro".to_string());
        let shm =
            format!("tmpfs:{SHM_TARGET}:noexec,size={}B", service.shm_bytes.unwrap_or(SHM_BYTES));
        let shm = mounts.iter().all(|it| it.target != SHM_TARGET).then_some(shm);
        (
            service.name.clone(),
            join_words(root.into_iter().chain(mounts.iter().map(word)).chain(shm)),
        )
    };
    all.iter().map(setting).collect()
}

/// The service's mounts, with those that `volumes_from` brings. Its own have precedence, and then
/// the later ones. Source: `registerMountPoints` in moby's daemon.
fn mounts_of(project: &Project, images: &Images, service: &Service) -> Vec<Mount> {
    let mut by_target = BTreeMap::new();
    for (name, is_read_only) in &service.volumes_from {
        let lender = project.services.iter().find(|it| it.name == *name);
        for mut mount in lender.map(|it| mounts_of(project, images, it)).unwrap_or_default() {
            mount.is_read_only |= is_read_only;
            match &mut mount.source {
                MountSource::Volume { is_populated, .. } => *is_populated = false,
                MountSource::Tmpfs { name: None, .. } | MountSource::Inline { .. } => continue,
                MountSource::Bind(_) | MountSource::Tmpfs { .. } => {}
            }
            by_target.insert(mount.target.clone(), mount);
        }
    }
    by_target.extend(service.mounts.iter().map(|mount| (mount.target.clone(), mount.clone())));
    let lends =
        project.services.iter().flat_map(|it| &it.volumes_from).any(|it| it.0 == service.name);
    if lends {
        name_anonymous_volumes(&mut by_target, service, &images[&service.name]);
    }
    by_target.into_values().collect()
}

/// Gives names to the volumes without one, those of the image too, so that others can refer to them.
fn name_anonymous_volumes(
    by_target: &mut BTreeMap<String, Mount>,
    service: &Service,
    image: &Image,
) {
    for target in &image.config.volumes {
        let target = target.trim_end_matches('/').to_string();
        let source =
            MountSource::Volume { name: None, subpath: PathBuf::new(), is_populated: true };
        by_target.entry(target.clone()).or_insert(Mount { target, source, is_read_only: false });
    }
    for Mount { target, source, .. } in by_target.values_mut() {
        if let MountSource::Volume { name: name @ None, .. } = source {
            *name = Some(format!("{}{target}", service.name));
        }
    }
}

/// What more than one mount can see, if any of them can change it.
struct Sharing {
    names: BTreeSet<String>,
    /// The outermost real paths, in order.
    bind_roots: Vec<PathBuf>,
    /// By name, the image and the path with a volume's first files. Compose creates all containers
    /// before it starts any, so even the first to start finds them.
    origins: BTreeMap<String, (String, String)>,
}

fn name_of(mount: &Mount) -> Option<&String> {
    match &mount.source {
        MountSource::Volume { name, .. } | MountSource::Tmpfs { name, .. } => name.as_ref(),
        MountSource::Bind(_) | MountSource::Inline { .. } => None,
    }
}

/// The path without links, as far as it exists. Two mounts may reach one directory by different ones.
fn real_path(path: &Path) -> PathBuf {
    let resolve = |start: &Path| {
        Some(start.canonicalize().ok()?.iter().chain(path.strip_prefix(start).ok()?).collect())
    };
    path.ancestors().find_map(resolve).unwrap_or_else(|| path.into())
}

impl Sharing {
    /// `uses` has each mount of each replica.
    fn of(uses: &[&Mount]) -> Sharing {
        let mut seen = BTreeSet::new();
        let names = uses.iter().filter_map(|it| name_of(it)).filter(|name| !seen.insert(*name));
        let mut binds: Vec<(PathBuf, bool)> = Vec::new();
        for mount in uses {
            if let MountSource::Bind(path) = &mount.source {
                binds.push((real_path(path), !mount.is_read_only));
            }
        }
        // What is inside a path follows it.
        binds.sort();
        let families = binds.iter().enumerate().filter_map(|(index, (root, is_writable))| {
            let mut inside =
                binds[index + 1..].iter().take_while(|(path, _)| path.starts_with(root));
            inside.any(|(_, writes)| *writes || *is_writable).then(|| root.clone())
        });
        let mut bind_roots: Vec<PathBuf> = families.collect();
        bind_roots.dedup_by(|later, earlier| later.starts_with(earlier));
        Sharing { names: names.cloned().collect(), bind_roots, origins: BTreeMap::new() }
    }

    fn word(&self, mount: &Mount, image: &Image, directory: &Path) -> String {
        let mut options = Vec::new();
        let mut add = |key: &str, value: Option<String>| {
            options.extend(
                value.filter(|it| !it.is_empty()).map(|it| format!("{key}={}", escape_option(&it))),
            );
        };
        let shared_name = name_of(mount).filter(|it| self.names.contains(*it));
        add("share", shared_name.map(|name| name.replace('/', "-")));
        let mut flags = Vec::from_iter(mount.is_read_only.then_some("ro"));
        let mut root = Ownership::default();
        let source = match &mount.source {
            MountSource::Bind(path) => {
                let real = real_path(path);
                let shared =
                    self.bind_roots.iter().enumerate().find(|(_, it)| real.starts_with(it));
                add(
                    "share",
                    shared.map(|(index, root)| {
                        format!(
                            "bind{}-{}",
                            index + 1,
                            root.file_name().unwrap_or_default().display()
                        )
                    }),
                );
                add(
                    "subpath",
                    shared.and_then(|(_, root)| {
                        Some(real.strip_prefix(root).ok()?.display().to_string())
                    }),
                );
                match shared.map_or(path, |(_, root)| root) {
                    path if path.exists() => format!("{}:", path_from(directory, path).display()),
                    // Docker creates a missing source as an empty directory.
                    _ => {
                        flags.push("nocopy");
                        String::new()
                    }
                }
            }
            MountSource::Volume { subpath, is_populated, .. } => {
                add("subpath", shared_name.map(|_| subpath.display().to_string()));
                let origin = shared_name.and_then(|name| self.origins.get(name));
                add("from_image", origin.map(|(image, _)| image.clone()));
                add("from_path", origin.map(|(_, path)| path.clone()));
                flags.extend((!is_populated).then_some("nocopy"));
                String::new()
            }
            MountSource::Tmpfs { name, size_bytes, ownership, allows_exec } => {
                add("size", size_bytes.map(|bytes| format!("{bytes}B")));
                flags.extend((!allows_exec).then_some("noexec"));
                // The driver of a named one does not do that. Source: `mountToRootfs` in runc.
                let of_image =
                    image.resolve(mount.target.as_ref()).map(|id| image.node(id).permissions);
                root = Ownership {
                    mode: ownership.mode.or(of_image.filter(|_| name.is_none())),
                    ..*ownership
                };
                "tmpfs:".into()
            }
            MountSource::Inline { text, ownership } => {
                root = *ownership;
                options.push(format!("text={}", escape_option(text)));
                String::new()
            }
        };
        options.extend(root.mode.map(|mode| format!("mode={mode:o}")));
        options.extend(root.uid.map(|id| format!("uid={id}")));
        options.extend(root.gid.map(|id| format!("gid={id}")));
        let options: Vec<&str> =
            flags.into_iter().chain(options.iter().map(String::as_str)).collect();
        let separator = if options.is_empty() { "" } else { ":" };
        format!("{source}{}{separator}{}", mount.target, options.join(","))
    }
}

#[test]
fn binds_are_shared_if_they_overlap_and_one_is_writable() {
    let roots = |words: &str| {
        let bind = |word: &str| Mount {
            target: "/t".into(),
            source: MountSource::Bind(format!("/missing/{}", word.trim_end_matches(":ro")).into()),
            is_read_only: word.ends_with(":ro"),
        };
        let mounts: Vec<_> = words.split(' ').map(bind).collect();
        let roots = Sharing::of(&mounts.iter().collect::<Vec<_>>()).bind_roots;
        roots
            .iter()
            .map(|it| it.display().to_string().replace("/missing/", ""))
            .collect::<Vec<_>>()
            .join(" ")
    };
    assert_eq!(roots("a b a-b"), "");
    assert_eq!(roots("a:ro a:ro a/b:ro"), "");
    assert_eq!(roots("a:ro a-b a/b/c a/b c c"), "a c");
}
