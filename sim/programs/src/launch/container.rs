//! Runs a command in an image, with the root, environment, user and working directory that a container
//! runtime would give it. Source: the OCI image specification, "Conversion to OCI Runtime Configuration".

use std::path::{Path, PathBuf};
use std::sync::Arc;

use filesystem::Inode;
use host::Members;
use host::settings::Text;
use images::Image;
use util::{Invalid, invalid};

use super::search_path::SYSTEM_PATH;
use super::volumes::{self, Volume, VolumeSource};
use super::{Launch, Project, command, users};
use crate::abi::Pid;
use crate::process::INIT_PID;
use crate::process::credentials::Credentials;
use crate::{assertions, test_commands, vfs};

/// The pid that the program usually has under `docker run --init`.
const FIRST_PID_UNDER_INIT: Pid = 7;

host::settings! {
    /// The image in which a host's commands run.
    pub struct ImageSettings {
        /// An OCI layout, a `docker save` archive or the name of a local image. It replaces the files
        /// of this machine, and supplies the environment, the user and the working directory.
        image: Text = "";
        /// `USER` or `USER:GROUP`, by name or number, instead of the image's.
        user: Text = "";
        /// The user's additional groups, by name or number, separated by spaces.
        group_add: Text = "";
        /// Mounts in the image, separated by spaces: `SOURCE:/TARGET` (a file or directory of yours,
        /// which is never changed), `/TARGET` (a volume) or `tmpfs:/TARGET`. Options follow a colon,
        /// separated by commas: `ro`, `noexec`, `nocopy`, `share=NAME` (the same files on every host
        /// with that name), `subpath=PATH`, `from_image=IMAGE` and `from_path=PATH` (a shared
        /// volume's first files), `size=SIZE`, `mode=OCTAL`, `uid=ID`, `gid=ID`, and
        /// `text=CONTENT` (a file). `/:ro` applies to the rest of the image.
        volumes: Text = "";
    }
}

/// An image, and how a host uses it.
#[derive(Clone, Debug)]
pub struct Container {
    pub image: Arc<Image>,
    pub user: Credentials,
    home: String,
    /// With resolved targets. A volume precedes those below it.
    pub volumes: Vec<Volume>,
    pub first_pid: Pid,
    pub instance: Arc<Instance>,
}

/// What a container was created from. The directories of its image refer to this on the disk, where a
/// later start finds out whether it is still the same container.
#[derive(Debug)]
pub struct Instance {
    pub image: Arc<Image>,
    /// See [`host::simulated::services::Deployment`].
    pub recreation_count: u32,
    /// The targets of the volumes that the next container can take over.
    pub lasting_targets: Vec<PathBuf>,
}

impl ImageSettings {
    pub fn has_image(&self) -> bool {
        !self.image.0.is_empty()
    }

    /// Opens the image, if there is one. Paths are relative to `directory`.
    pub(crate) fn open(&self, directory: &Path) -> Result<Option<Container>, Invalid> {
        if !self.has_image() {
            return Ok(None);
        }
        // This may start a container engine, on the tracer's thread.
        crate::tracer::affinity::release_tracer();
        let image = images::open(&self.image.0, directory).map_err(|error| error.to_string())?;
        let name = if self.user.0.is_empty() { &image.config.user } else { &self.user.0 };
        let (user, home) = users::look_up(&image, name, &self.group_add.0)
            .map_err(|why| invalid!("image `{}`: {why}", self.image.0))?;
        let volume =
            |source, target: &str| Volume { source, target: target.into(), ..Volume::default() };
        let mut volumes = volumes::parse(&self.volumes.0, directory)?;
        volumes
            .extend(image.config.volumes.iter().map(|target| volume(VolumeSource::Disk, target)));
        volumes
            .extend(["/dev/shm", assertions::DIRECTORY].map(|it| volume(VolumeSource::Tmpfs, it)));
        volumes.push(volume(VolumeSource::Disk, "/dev"));
        let instance =
            Instance { image: image.clone(), recreation_count: 0, lasting_targets: Vec::new() }
                .into();
        let container = Container {
            image,
            user,
            home,
            volumes: Vec::new(),
            first_pid: FIRST_PID_UNDER_INIT,
            instance,
        };
        for volume in &mut volumes {
            volume.target = vfs::image_root::resolve_in_image(&container, &volume.target);
        }
        // Of two with the same target, the user's stays.
        volumes.sort_by(|one, other| one.target.cmp(&other.target));
        volumes.dedup_by(|later, earlier| later.target == earlier.target);
        Ok(Some(Container { volumes, ..container }.with_recreation_count(0)))
    }

    /// The names of the volumes that other hosts may mount too.
    pub fn shared_volumes(&self) -> Vec<String> {
        volumes::shared_names(&self.volumes.0)
    }

    /// The targets of the mounts that only supply a container with data, as secrets and configs do.
    pub fn input_mounts(&self, directory: &Path) -> Vec<PathBuf> {
        let is_input = |it: &Volume| match it.source {
            VolumeSource::Text(_) => true,
            VolumeSource::Bind(_) => it.is_read_only,
            VolumeSource::Disk | VolumeSource::Tmpfs => false,
        };
        let volumes = self.open(directory).ok().flatten().into_iter().flat_map(|it| it.volumes);
        volumes.filter(is_input).map(|it| it.target).collect()
    }

    /// Fails if a setting that needs an image has none.
    pub(crate) fn check_unused(&self) -> Result<(), Invalid> {
        match [("user", &self.user), ("group_add", &self.group_add), ("volumes", &self.volumes)]
            .iter()
            .find(|(_, it)| !it.0.is_empty())
        {
            Some((key, _)) => Err(invalid!("`{key}` needs `image`")),
            None => Ok(()),
        }
    }

    /// Opens the image, and checks the other settings against it.
    pub fn open_image(&self, directory: &Path) -> Result<Arc<Image>, Invalid> {
        Ok(self.open(directory)?.ok_or("`image` is empty")?.image)
    }

    /// Whether the image or its mounts have commands of a test template.
    pub fn has_test_commands(&self, directory: &Path) -> Result<bool, Invalid> {
        let container = self.open(directory)?.ok_or("`image` is empty")?;
        let launch = container.clone().launch(
            vec![String::new()],
            "",
            &Members::default(),
            directory.into(),
        )?;
        let tree =
            vfs::disk_tree(&launch, vfs::PROJECT_MTIME).map_err(|error| error.to_string())?;
        Ok(!test_commands::find(&container, &tree, filesystem::ROOT).is_empty())
    }

    /// Identifies the image, if there is one.
    pub fn image_id(&self, directory: &Path) -> Option<String> {
        Some(self.open(directory).ok()??.image.id.clone())
    }

    /// Identifies the image and the content of its bind mounts.
    pub fn fingerprint(&self, directory: &Path) -> Option<String> {
        Some(self.open(directory).ok()??.fingerprint())
    }
}

impl Container {
    /// Makes the first process pid 1.
    pub fn with_pid_1(self) -> Container {
        Container { first_pid: INIT_PID, ..self }
    }

    pub fn fingerprint(&self) -> String {
        format!("{} {:?} {:x}", self.image.id, self.user, volumes::fingerprint(&self.volumes))
    }

    pub fn with_recreation_count(self, recreation_count: u32) -> Container {
        let lasting = self.volumes.iter().filter(|it| it.survives_recreation());
        let lasting_targets = lasting.map(|it| it.target.clone()).collect();
        let instance = Instance { image: self.image.clone(), recreation_count, lasting_targets };
        Container { instance: instance.into(), ..self }
    }

    pub fn has_shared_volumes(&self) -> bool {
        self.volumes.iter().any(|it| it.options.shared_name.is_some())
    }

    /// The innermost volume that contains the resolved `path`.
    pub fn volume_of(&self, path: &Path) -> Option<&Volume> {
        self.volumes.iter().rfind(|it| path.starts_with(&it.target))
    }

    /// Gives a file of the real machine to the container's user. Its real owner differs by machine.
    pub fn owned(&self, mut inode: Inode) -> Inode {
        inode.attributes.uid = self.user.user.real;
        inode.attributes.gid = self.user.group.real;
        inode
    }

    /// Prepares a command, which is looked up in the image when it starts.
    pub fn launch(
        self,
        args: Vec<String>,
        hostname: &str,
        members: &Members,
        directory: PathBuf,
    ) -> Result<Launch, Invalid> {
        let path = args.first().ok_or("the image has no command; set `run`")?.clone();
        let mut program = command::program(path, args, members);
        program.env = vec![
            format!("PATH={SYSTEM_PATH}"),
            format!("HOSTNAME={hostname}"),
            format!("HOME={}", self.home),
            command::NO_LEAK_DETECTION.into(),
        ];
        program.folder = Path::new("/").join(&self.image.config.working_dir).display().to_string();
        program.ends_with_first = true;
        let variables = self.image.config.env.clone();
        let mut launch = Launch::with_empty_disk(program, Project::unmounted(directory));
        launch.container = Some(Arc::new(self));
        variables.iter().for_each(|variable| launch.set_variable(variable));
        launch.capture_assertions();
        Ok(launch)
    }
}
