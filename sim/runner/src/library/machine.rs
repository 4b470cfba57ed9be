//! Loads a scenario's profile, and the measured CPU costs that the profile imports
//! (`measured = "measured_x86"`). The profile's own constants take precedence, and the imported
//! file supplies the rest.
//!
//! `calibrate` writes files of measured costs. They are named `measured_*`, contain no fitted
//! constants, and are not complete profiles.

use std::path::Path;

use config::doc::{RawValue, TomlDoc};
use config::text::is_toml;
use seed::registry::EmbeddedFile;

use super::{Library, LoadError, error_at_key, read_text_file, unknown_name_hint};

/// The files of `sim/profiles`, listed by `build.rs`.
const BUILTIN_PROFILES: &[EmbeddedFile] = include!(concat!(env!("OUT_DIR"), "/profiles.rs"));

/// The name prefix of files of measured CPU costs.
pub const MEASURED_COSTS_FILE_PREFIX: &str = "measured_";

/// The `--set` keys that select another file of measured costs.
pub(super) const MEASURED_COSTS_SET_KEYS: [&str; 2] = ["measured", "profile.measured"];

impl Library {
    /// Returns the names of all profiles, including files of measured costs.
    pub fn profile_names(&self) -> Vec<String> {
        let mut names = self.names_in("profiles", &[]);
        let embedded = self.registry.profiles.iter().chain(BUILTIN_PROFILES);
        names.extend(embedded.map(|(name, _)| name.to_string()));
        names.sort();
        names.dedup();
        names
    }

    /// Returns the file name and text of a profile: the project's, or else the registry's, or else
    /// the built-in one.
    ///
    /// # Errors
    /// Fails if the profile does not exist or cannot be read.
    pub fn profile_text(&self, name: &str) -> Result<(String, String), LoadError> {
        if self.paths_by_name("profiles", &[]).contains_key(name) {
            return self.read_named("profiles", &[], name);
        }
        let find = |home: &str, files: &[EmbeddedFile]| {
            let (_, text) = files.iter().find(|(other, _)| *other == name)?;
            Some((format!("{home}/profiles/{name}.toml"), text.to_string()))
        };
        let registered = find(self.registry.home(), &self.registry.profiles);
        registered.or_else(|| find("sim", BUILTIN_PROFILES)).ok_or_else(|| {
            let hint = unknown_name_hint(name, &self.profile_names());
            LoadError::Usage(format!("unknown profile `{name}`{hint}"))
        })
    }

    /// Loads a profile, including the measured costs that it imports, with its keys under
    /// `profile`. `name` may also be a file of measured costs.
    ///
    /// # Errors
    /// Fails if a file is missing, unreadable or invalid.
    pub fn profile(&self, name: &str) -> Result<TomlDoc, LoadError> {
        let profile = self.load_profile_file(&TomlDoc::default(), "", name)?;
        if name.starts_with(MEASURED_COSTS_FILE_PREFIX) {
            return Ok(profile);
        }
        self.with_measured_costs(profile)
    }

    /// Adds the scenario's profile to `doc`, under `profile`. If `doc` already sets
    /// `profile.measured`, that overrides the profile's own value.
    pub(super) fn add_profile_to_doc(&self, doc: &mut TomlDoc) -> Result<(), LoadError> {
        let Some(name) = scalar_value(doc, "profile") else { return Ok(()) };
        if name.starts_with(MEASURED_COSTS_FILE_PREFIX) {
            let text = format!(
                "`{name}` is a file of measured CPU costs, not a profile; import it into a \
                 profile with measured = \"{name}\""
            );
            return Err(error_at_key(doc, "profile", text));
        }
        let mut profile = self.load_profile_file(doc, "profile", &name)?;
        let requested = scalar_value(doc, "profile.measured");
        if let Some(name) = &requested {
            profile.set("profile.measured", name);
        }
        doc.merge(self.with_measured_costs(profile)?);
        Ok(())
    }

    /// Resolves a `--set` key `profile.cost.KIND.base` or `profile.cost.KIND.per_mb` that the
    /// scenario's profile lacks, or its `fitted_range`. To catch typos, some other profile must have
    /// the cost.
    pub(super) fn resolve_cost_key(&self, key: &str) -> Option<String> {
        let of_range = key.strip_suffix(".fitted_range");
        let cost = of_range.unwrap_or(key).strip_prefix("profile.cost.")?;
        let value = format!("profile.cost.{cost}.value");
        let has_key = |name: &String| self.profile(name).is_ok_and(|doc| doc.get(&value).is_some());
        let is_known = self.profile_names().iter().any(has_key);
        is_known.then(|| if of_range.is_some() { key.into() } else { value })
    }

    /// Adds the measured costs that the profile imports, as defaults for its own constants.
    fn with_measured_costs(&self, mut profile: TomlDoc) -> Result<TomlDoc, LoadError> {
        if let Some(name) = scalar_value(&profile, "profile.measured") {
            if !name.starts_with(MEASURED_COSTS_FILE_PREFIX) {
                let text = format!(
                    "`{name}` is not a file of measured CPU costs; expected a name of the \
                     form `{MEASURED_COSTS_FILE_PREFIX}*`"
                );
                return Err(error_at_key(&profile, "profile.measured", text));
            }
            let measured = self.load_profile_file(&profile, "profile.measured", &name)?;
            validate_measured_costs(&measured)?;
            profile.add_missing_tables(measured, "profile");
        }
        Ok(profile)
    }

    /// Reads a profile file, with the constants that it inherits through `like`.
    fn load_profile_file(
        &self,
        doc: &TomlDoc,
        key: &str,
        name: &str,
    ) -> Result<TomlDoc, LoadError> {
        let profile = self.parse_profile_file(doc, key, name)?;
        self.with_inherited_constants(profile)
    }

    fn with_inherited_constants(&self, mut profile: TomlDoc) -> Result<TomlDoc, LoadError> {
        const LIKE: &str = "profile.like";
        let Some(name) = scalar_value(&profile, LIKE) else { return Ok(profile) };
        let base = self.parse_profile_file(&profile, LIKE, &name)?;
        if base.get(LIKE).is_some() {
            return Err(error_at_key(
                &profile,
                LIKE,
                format!("`{name}` has `like` itself; name the profile that it inherits from"),
            ));
        }
        if let Some(measured) = base.get("profile.measured") {
            profile.set_if_absent("profile.measured", measured.clone());
        }
        profile.remove(LIKE);
        profile.add_missing_tables(base, "profile");
        Ok(profile)
    }

    /// Parses the profile file with this name or path. `key` is the key of `doc` that refers to it.
    fn parse_profile_file(
        &self,
        doc: &TomlDoc,
        key: &str,
        name: &str,
    ) -> Result<TomlDoc, LoadError> {
        let loaded = if is_toml(name) {
            // The path is relative to the file that refers to it.
            let referrer = doc.get(key).map_or("", |item| &item.place);
            let file = Path::new(referrer).with_file_name(name).display().to_string();
            read_text_file(Path::new(&file)).map(|text| (file, text))
        } else {
            self.profile_text(name)
        };
        let (file, text) = loaded.map_err(|error| match error {
            LoadError::Usage(text) => error_at_key(doc, key, text),
            other => other,
        })?;
        TomlDoc::parse(&file, &text, "profile").map_err(LoadError::Data)
    }
}

/// Checks that a file of measured costs imports no other file, and has no constant fitted to a
/// report.
fn validate_measured_costs(measured: &TomlDoc) -> Result<(), LoadError> {
    if measured.get("profile.measured").is_some() {
        let text = "a file of measured CPU costs cannot import another one";
        return Err(error_at_key(measured, "profile.measured", text));
    }
    for key in measured.keys().filter(|k| k.ends_with(".fitted_on")) {
        let fitted = measured.get(key).is_some_and(|i| i.value != RawValue::Many(Vec::new()));
        if fitted {
            let text =
                "a measured cost cannot be fitted to a report; set fitted_on = []".to_string();
            return Err(error_at_key(measured, key, text));
        }
    }
    Ok(())
}

pub fn scalar_value(doc: &TomlDoc, key: &str) -> Option<String> {
    match &doc.get(key)?.value {
        RawValue::One(name) => Some(name.clone()),
        RawValue::Many(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seed::registry::Registry;

    const MEASURED_COSTS_TOML: &str = "[cost.a.base]\nvalue = \"1us\"\n[cost.b.base]\nvalue = \"2us\"\n\
        about = \"theirs\"\n";
    const FITTED_COST_TOML: &str = "[cost.a.base]\nvalue = \"1us\"\nfitted_on = [\"001.x\"]\n";

    fn library_with_profiles(files: &'static [(&'static str, &'static str)]) -> Library {
        let registry = Registry { profiles: files.to_vec(), ..Registry::default() };
        Library::builtin(seed::run::leak(registry))
    }

    fn load_with_profile(library: &Library, text: &str) -> Result<TomlDoc, String> {
        let mut doc = TomlDoc::parse("s.toml", text, "").unwrap();
        match library.add_profile_to_doc(&mut doc) {
            Ok(()) => Ok(doc),
            Err(LoadError::Data(problems)) => Err(problems[0].to_string()),
            Err(other) => panic!("{other:?}"),
        }
    }

    #[test]
    fn builtin_profiles_are_the_last_fallback() {
        let bare = library_with_profiles(&[]);
        assert!(load_with_profile(&bare, "profile = \"ssd_lan\"\n").is_ok());
        assert!(bare.profile_names().iter().all(|name| bare.profile(name).is_ok()));
        let typo = load_with_profile(&bare, "profile = \"ssd_lna\"\n").unwrap_err();
        assert!(typo.contains("did you mean `ssd_lan`?"), "{typo}");

        let root = std::env::temp_dir().join(format!("wavetank-profiles-{}", std::process::id()));
        std::fs::create_dir_all(root.join("sim/profiles")).unwrap();
        std::fs::write(root.join("sim/profiles/ssd_lan.toml"), "project").unwrap();
        let mut library =
            library_with_profiles(&[("ssd_lan", "registry"), ("election_lan", "registry")]);
        library.root = Some(root.clone());
        assert_eq!(library.profile_text("ssd_lan").unwrap().1, "project");
        assert_eq!(library.profile_text("election_lan").unwrap().1, "registry");
        assert!(library.profile("election_wan").is_ok());
        assert_eq!(library.profile_names(), bare.profile_names());
        std::fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn profile_constants_override_measured_costs() {
        let all = library_with_profiles(&[
            ("here", "measured = \"measured_x\"\n[cost.b.base]\nvalue = \"9us\"\n"),
            ("measured_x", MEASURED_COSTS_TOML),
        ]);
        let doc = load_with_profile(&all, "profile = \"here\"\n").unwrap();
        let of = |key: &str| {
            let item = doc.get(key).unwrap();
            let RawValue::One(value) = &item.value else {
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
        let all = library_with_profiles(&[
            ("bare", "[cores]\nvalue = \"1\"\n"),
            ("chained", "measured = \"measured_y\"\n"),
            ("fit", "measured = \"measured_z\"\n"),
            ("lost", "measured = \"measured_q\"\n"),
            ("measured_x", MEASURED_COSTS_TOML),
            ("measured_y", "measured = \"measured_x\"\n"),
            ("measured_z", FITTED_COST_TOML),
            ("wrong", "measured = \"bare\"\n"),
        ]);
        let why =
            |name: &str| load_with_profile(&all, &format!("profile = \"{name}\"\n")).unwrap_err();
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
        assert!(load_with_profile(&all, "profile = \"bare\"\n").is_ok());
    }
}
