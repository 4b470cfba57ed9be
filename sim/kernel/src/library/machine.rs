//! Loads a scenario's profile, and the measured CPU costs that the profile imports
//! (`measured = "measured_x86"`). The profile's own constants take precedence, and the imported
//! file supplies the rest.
//!
//! `calibrate` writes files of measured costs. They are named `measured_*`, contain no fitted
//! constants, and are not complete profiles.

use std::path::Path;

use host::text::is_toml;
use seed::doc::{Doc, Problem, Value};

use super::{Library, LoadError, read};

/// The name prefix of files of measured CPU costs.
pub const MEASURED: &str = "measured_";

/// The `--set` keys that select another file of measured costs.
pub(super) const MEASURED_KEYS: [&str; 2] = ["measured", "profile.measured"];

impl Library {
    /// Returns the names of all profiles, including files of measured costs.
    pub fn profile_names(&self) -> Vec<String> {
        self.names("profiles", &self.registry.profiles)
    }

    /// Returns the file name and text of a profile.
    ///
    /// # Errors
    /// Fails if the profile does not exist or cannot be read.
    pub fn profile_text(&self, name: &str) -> Result<(String, String), LoadError> {
        self.read_named("profiles", &self.registry.profiles, name)
    }

    /// Loads a profile, including the measured costs that it imports, with its keys under
    /// `profile`. `name` may also be a file of measured costs.
    ///
    /// # Errors
    /// Fails if a file is missing, unreadable or invalid.
    pub fn profile(&self, name: &str) -> Result<Doc, LoadError> {
        let doc = Doc::default();
        if name.starts_with(MEASURED) {
            return self.load_profile_file(&doc, "", name);
        }
        let profile = self.load_profile_file(&doc, "", name)?;
        self.with_measured_costs(profile)
    }

    /// Adds the scenario's profile to `doc`, under `profile`. If `doc` already sets
    /// `profile.measured`, that overrides the profile's own value.
    pub(super) fn add_profile(&self, doc: &mut Doc) -> Result<(), LoadError> {
        let Some(name) = scalar(doc, "profile") else { return Ok(()) };
        if name.starts_with(MEASURED) {
            let text = format!(
                "`{name}` is a file of measured CPU costs, not a profile; import it into a \
                 profile with measured = \"{name}\""
            );
            return Err(problem(doc, "profile", text));
        }
        let mut profile = self.load_profile_file(doc, "profile", &name)?;
        let requested = scalar(doc, "profile.measured");
        if let Some(name) = &requested {
            profile.set("profile.measured", name);
        }
        doc.merge(self.with_measured_costs(profile)?);
        Ok(())
    }

    /// Adds the measured costs that the profile imports, as defaults for its own constants.
    fn with_measured_costs(&self, mut profile: Doc) -> Result<Doc, LoadError> {
        if let Some(name) = scalar(&profile, "profile.measured") {
            if !name.starts_with(MEASURED) {
                let text = format!(
                    "`{name}` is not a file of measured CPU costs; expected a name of the \
                     form `{MEASURED}*`"
                );
                return Err(problem(&profile, "profile.measured", text));
            }
            let measured = self.load_profile_file(&profile, "profile.measured", &name)?;
            validate_measured(&measured)?;
            profile.underlay(measured, "profile");
        }
        Ok(profile)
    }

    /// Parses the profile file with this name or path. `key` is the key of `doc` that refers to it.
    fn load_profile_file(&self, doc: &Doc, key: &str, name: &str) -> Result<Doc, LoadError> {
        let loaded = if is_toml(name) {
            // The path is relative to the file that refers to it.
            let referrer = doc.get(key).map_or("", |item| &item.place);
            let file = Path::new(referrer).with_file_name(name).display().to_string();
            read(Path::new(&file)).map(|text| (file, text))
        } else {
            self.read_named("profiles", &self.registry.profiles, name)
        };
        let (file, text) = loaded.map_err(|error| match error {
            LoadError::Usage(text) => problem(doc, key, text),
            other => other,
        })?;
        Doc::parse(&file, &text, "profile").map_err(LoadError::Data)
    }
}

/// Checks that a file of measured costs imports no other file, and has no constant fitted to a
/// report.
fn validate_measured(measured: &Doc) -> Result<(), LoadError> {
    if measured.get("profile.measured").is_some() {
        let text = "a file of measured CPU costs cannot import another one";
        return Err(problem(measured, "profile.measured", text.into()));
    }
    for key in measured.keys().filter(|k| k.ends_with(".fitted_on")) {
        let fitted = measured.get(key).is_some_and(|i| i.value != Value::Many(Vec::new()));
        if fitted {
            let text =
                "a measured cost cannot be fitted to a report; set fitted_on = []".to_string();
            return Err(problem(measured, key, text));
        }
    }
    Ok(())
}

pub(super) fn scalar(doc: &Doc, key: &str) -> Option<String> {
    match &doc.get(key)?.value {
        Value::One(name) => Some(name.clone()),
        Value::Many(_) => None,
    }
}

fn problem(doc: &Doc, key: &str, text: String) -> LoadError {
    let place = doc.get(key).map_or_else(String::new, |item| item.place.clone());
    LoadError::Data(vec![Problem { place, key: key.to_string(), text }])
}

#[cfg(test)]
mod tests {
    use super::*;
    use seed::registry::Registry;

    const MINIMAL: &str = "[cost.a.base]\nvalue = \"1us\"\n[cost.b.base]\nvalue = \"2us\"\n\
        about = \"theirs\"\n";
    const FIT: &str = "[cost.a.base]\nvalue = \"1us\"\nfitted_on = [\"001.x\"]\n";

    fn library(files: &'static [(&'static str, &'static str)]) -> Library {
        let registry = Registry { profiles: files.to_vec(), ..Registry::default() };
        Library::builtin(seed::run::leak(registry))
    }

    fn load(library: &Library, text: &str) -> Result<Doc, String> {
        let mut doc = Doc::parse("s.toml", text, "").unwrap();
        match library.add_profile(&mut doc) {
            Ok(()) => Ok(doc),
            Err(LoadError::Data(problems)) => Err(problems[0].to_string()),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn profile_constants_override_measured_costs() {
        let all = library(&[
            ("here", "measured = \"measured_x\"\n[cost.b.base]\nvalue = \"9us\"\n"),
            ("measured_x", MINIMAL),
        ]);
        let doc = load(&all, "profile = \"here\"\n").unwrap();
        let of = |key: &str| {
            let item = doc.get(key).unwrap();
            let Value::One(value) = &item.value else {
                panic!("expected a single value, found a list")
            };
            (value.clone(), item.place.clone())
        };
        let here = "sim/profiles/here.toml:3:9".to_string();
        let there = "sim/profiles/measured_x.toml:2:9".to_string();
        assert_eq!(of("profile.cost.b.base.value"), ("9us".to_string(), here));
        assert_eq!(of("profile.cost.a.base.value"), ("1us".to_string(), there));
        let hidden = doc.get("profile.cost.b.base.about").is_none();
        assert!(hidden, "a constant in the profile replaces all fields of the measured one");
    }

    #[test]
    fn misuse_of_measured_costs_is_rejected() {
        let all = library(&[
            ("bare", "[cores]\nvalue = \"1\"\n"),
            ("chained", "measured = \"measured_y\"\n"),
            ("fit", "measured = \"measured_z\"\n"),
            ("lost", "measured = \"measured_q\"\n"),
            ("measured_x", MINIMAL),
            ("measured_y", "measured = \"measured_x\"\n"),
            ("measured_z", FIT),
            ("wrong", "measured = \"bare\"\n"),
        ]);
        let why = |name: &str| load(&all, &format!("profile = \"{name}\"\n")).unwrap_err();
        assert!(
            why("measured_x")
                .starts_with("s.toml:1:11: profile: `measured_x` is a file of measured")
        );
        assert!(
            why("wrong").contains("`bare` is not a file of measured CPU costs"),
            "{}",
            why("wrong")
        );
        assert!(
            why("lost").contains("unknown profile `measured_q`; did you mean"),
            "{}",
            why("lost")
        );
        assert!(why("chained").contains("cannot import another"), "{}", why("chained"));
        assert!(why("fit").starts_with("sim/profiles/measured_z.toml:3:13"), "{}", why("fit"));
        assert!(load(&all, "profile = \"bare\"\n").is_ok());
    }
}
