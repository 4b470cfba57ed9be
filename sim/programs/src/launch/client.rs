//! The settings that the commands of clients share.

use host::settings::Text;
use host::{Host, Members};

use super::{Launch, Placeholders, ProjectSettings, files};

host::settings! {
    /// The environment and the files of a client's host.
    pub struct ClientSettings {
        /// The command's environment variables, as space-separated `NAME=value` pairs.
        env: Text = "";
        /// The initial files on each client's disk: a directory, which is copied to the root, or
        /// space-separated `SOURCE:/DESTINATION` pairs.
        files: Text = "";
    }
}

impl ClientSettings {
    /// Checks the syntax of `env`, and that the sources in `files` exist.
    pub fn validate(&self, project: &ProjectSettings) -> Result<(), String> {
        let variables = shlex::split(&self.env.0).ok_or("env: unclosed quotation mark")?;
        if let Some(word) = variables.iter().find(|word| !word.contains(['=', '{'])) {
            return Err(format!("env: `{word}` is not NAME=value"));
        }
        files::mappings("files", &self.files.0, &project.directory()?).map(drop)
    }

    /// Prepares the command `line`. All its processes end with the first.
    pub fn launch(
        &self,
        line: &str,
        host: &Host,
        members: &Members,
        project: &ProjectSettings,
    ) -> Result<Launch, String> {
        let mut launch = Launch::on_host(line, host, members, project)?;
        for variable in Placeholders::of_host(host, members).split(&self.env.0).unwrap_or_default()
        {
            launch.set_variable(&variable);
        }
        launch.file_mappings = files::mappings("files", &self.files.0, &project.directory()?)?;
        launch.program.ends_with_first = true;
        Ok(launch)
    }

    /// A hash of the files, with their paths and modes. `None` if there are none.
    pub fn fingerprint(&self, project: &ProjectSettings) -> Option<u128> {
        let mappings = files::mappings("files", &self.files.0, &project.directory().ok()?).ok()?;
        (!mappings.is_empty()).then(|| files::fingerprint(&mappings))
    }
}
