//! The settings that the commands of clients share.

use host::settings::Text;
use host::{Host, Members};
use util::{Invalid, invalid};

use super::{ImageSettings, Launch, Placeholders, ProjectSettings, files, reject_shell_operators};

host::settings! {
    /// The environment and the files of a client's host.
    pub struct ClientSettings {
        /// The command's environment variables, as space-separated `NAME=value` pairs.
        env: Text = "";
        /// The initial files on each client's disk: a directory, which is copied to the root, or
        /// space-separated `SOURCE:/DESTINATION` pairs.
        files: Text = "";
        /// An image in which the command runs, without its entrypoint.
        image: Text = "";
    }
}

impl ClientSettings {
    fn image_settings(&self) -> ImageSettings {
        ImageSettings { image: self.image.clone(), ..ImageSettings::default() }
    }

    /// Checks these settings. Outside an image, it also checks the command `line` with `validate_line`.
    pub fn validate(
        &self,
        line: &str,
        project: &ProjectSettings,
        validate_line: fn(&ProjectSettings, &str) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        let variables = shlex::split(&self.env.0).ok_or("env: unclosed quotation mark")?;
        if let Some(word) = variables.iter().find(|word| !word.contains(['=', '{'])) {
            return Err(invalid!("env: `{word}` is not NAME=value"));
        }
        files::mappings("files", &self.files.0, &project.directory()?)?;
        match self.image_settings().open(&project.directory()?)? {
            Some(_) => reject_shell_operators(line),
            None => Ok(validate_line(project, line)?),
        }
    }

    /// Prepares the command `line`. All its processes end with the first.
    pub fn launch(
        &self,
        line: &str,
        host: &Host,
        members: &Members,
        project: &ProjectSettings,
    ) -> Result<Launch, Invalid> {
        let placeholders = Placeholders::of_host(host, members);
        let directory = project.directory()?;
        let file_mappings = files::mappings("files", &self.files.0, &directory)?;
        let mut launch = match self.image_settings().open(&directory)? {
            Some(container) => container.launch(
                placeholders.split_command(line)?,
                host.name(),
                members,
                directory,
            )?,
            None => Launch::on_host(line, host, members, project)?,
        };
        for variable in placeholders.split(&self.env.0).unwrap_or_default() {
            launch.set_variable(&variable);
        }
        launch.program.ends_with_first = true;
        Ok(Launch { file_mappings, copies_project: project.copy_project, ..launch })
    }

    /// A hash of the files, with their paths and modes. `None` if there are none.
    pub fn fingerprint(&self, project: &ProjectSettings) -> Option<u128> {
        let mappings = files::mappings("files", &self.files.0, &project.directory().ok()?).ok()?;
        (!mappings.is_empty()).then(|| files::fingerprint(&mappings))
    }
}
