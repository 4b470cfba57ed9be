//! The version that a host runs until a rollout upgrades it.

use host::settings::Text;

use super::{NodeSettings, Readiness};

host::settings! {
    /// The previous version. A host runs it until a `rollout` with `change = "upgrade"` reaches it.
    pub struct VersionSettings {
        /// The `image` of the previous version, which the host runs until a `rollout` upgrades it.
        previous_image: Text = "";
        /// The same for `run`. Its first word also replaces the program in the other commands that run
        /// it, such as `others`. A single word keeps the arguments of `run`.
        previous_run: Text = "";
    }
}

impl NodeSettings {
    /// The settings of the previous version, if there is one.
    pub fn previous_version(&self) -> Option<NodeSettings> {
        let VersionSettings { previous_image, previous_run } = &self.versions;
        if previous_image.0.is_empty() && previous_run.0.is_empty() {
            return None;
        }
        let mut previous = NodeSettings { versions: VersionSettings::default(), ..self.clone() };
        if !previous_image.0.is_empty() {
            previous.image.image = previous_image.clone();
        }
        match split_program(&previous_run.0) {
            ("", _) => {}
            (program, "") => previous.replace_program(program),
            (program, _) => {
                previous.replace_program(program);
                previous.config.run = previous_run.clone();
            }
        }
        Some(previous)
    }

    fn replace_program(&mut self, new: &str) {
        let old = split_program(&self.config.run.0).0.to_string();
        let replace = |line: &str| match split_program(line) {
            (program, arguments) if program == old => format!("{new}{arguments}"),
            _ => line.into(),
        };
        self.config.run.0 = replace(&self.config.run.0);
        let service = &mut self.service;
        for Text(text) in [&mut self.config.others, &mut service.init, &mut service.pre_start] {
            *text = if text.is_empty() { String::new() } else { replace(text) };
        }
        service.sidecars.0 = service.sidecar_lines().map(replace).collect::<Vec<_>>().join("\n");
        if let Readiness::Command(line) = &mut service.ready {
            *line = replace(line);
        }
    }
}

/// Splits a command line after its first word, which may be quoted.
fn split_program(line: &str) -> (&str, &str) {
    let line = line.trim();
    let mut spaces = line.match_indices(char::is_whitespace).map(|(index, _)| index);
    line.split_at(spaces.find(|end| shlex::split(&line[..*end]).is_some()).unwrap_or(line.len()))
}

#[test]
fn one_word_replaces_only_the_program() {
    use host::settings::Settings;

    let previous = |previous_run: &str| {
        let mut settings = NodeSettings::default();
        let given = [("run", "'new db' serve"), ("others", "'new db' join"), ("init", "mkdir d")];
        for (key, value) in given.into_iter().chain([("previous_run", previous_run)]) {
            settings.set(key, value).unwrap();
        }
        let previous = settings.previous_version()?;
        Some(["run", "others", "init"].map(|key| previous.get(key).unwrap()))
    };
    assert_eq!(previous(""), None);
    assert_eq!(previous("./old").unwrap(), ["./old serve", "./old join", "mkdir d"]);
    assert_eq!(previous("./old start").unwrap(), ["./old start", "./old join", "mkdir d"]);
}
