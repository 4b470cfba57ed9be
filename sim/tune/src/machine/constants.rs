//! An editable profile: all constants, in the order in which `Hardware` declares them, each with
//! its origin. It starts as a copy of another profile, so it is always complete. Measured or given
//! values then replace individual constants.
//!
//! Not preserved: the comments of the copied file, and what a replaced constant was fitted on.

use std::path::Path;
use std::time::Duration;

use config::doc::{RawValue, SettingsReader, TomlDoc};
use hardware::profile::fitted_range::fitted_range_of;
use hardware::profile::{FsyncBursts, Hardware, Profile};
use host::settings::Settings;
use host::unit::{show_duration, show_quantiles};
use runner::error::{Error, join_problems};
use runner::session::Session;
use runner::text::quote_toml_string;

/// One constant, as it is written in a profile file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProfileConstant {
    /// For example, `disk_sync` or `cost.log_line.base`.
    pub name: String,
    /// The value, with its unit.
    pub value: String,
    /// A description of the constant.
    pub description: String,
    /// The source of the value.
    pub origin: String,
    fitted_on_rows: Vec<String>,
    fitted_range: Option<String>,
}

/// The constants of a profile.
#[derive(Clone, Debug)]
pub struct ProfileConstants {
    all: Vec<ProfileConstant>,
    /// The same constants, parsed.
    pub hardware: Hardware,
}

impl ProfileConstants {
    /// Loads a profile by name or path.
    pub fn load(session: &Session, name: &str) -> Result<ProfileConstants, Error> {
        if !config::text::is_toml(name) {
            let file = format!("{name}.toml");
            let is_profile_name = session.library.profile_text(name).is_ok();
            if !is_profile_name && Path::new(&file).is_file() {
                return Err(Error::usage(format!(
                    "--profile: give the file name with its extension: `{file}`"
                )));
            }
            if !is_profile_name && Path::new(name).is_file() {
                return Err(Error::usage(format!(
                    "--profile: `{name}` is not a .toml file; to make a profile from the output \
                     of fio or ping, use `probe --fio` or `probe --ping`"
                )));
            }
            // For an unknown name, this error suggests the closest one.
            session.library.profile_text(name)?;
        }
        ProfileConstants::from_doc(&session.library.profile(name)?, name)
    }

    fn from_doc(doc: &TomlDoc, name: &str) -> Result<ProfileConstants, Error> {
        let mut reader = SettingsReader::new(doc);
        let profile = Profile::read(&mut reader);
        reader.finish();
        // A missing constant has no key, so it is reported for the whole profile.
        if let Some(problem) = reader.problems.iter().find(|problem| problem.key == "profile") {
            let text = format!("`{name}` is not a complete profile: {}", problem.text);
            return Err(Error::invalid_data(text));
        }
        if !reader.problems.is_empty() {
            return Err(Error::invalid_data(join_problems(&reader.problems)));
        }
        let text = |key: String| match doc.get(&key).map(|item| &item.value) {
            Some(RawValue::One(text)) => text.clone(),
            _ => String::new(),
        };
        let constant = |name: &str| ProfileConstant {
            name: name.to_string(),
            value: text(format!("profile.{name}.value")),
            description: text(format!("profile.{name}.about")),
            origin: text(format!("profile.{name}.origin")),
            fitted_on_rows: match doc.get(&format!("profile.{name}.fitted_on")).map(|i| &i.value) {
                Some(RawValue::Many(rows)) => rows.clone(),
                _ => Vec::new(),
            },
            fitted_range: fitted_range_of(&profile, name).map(String::from),
        };
        let order = Hardware::fields();
        let position =
            |name: &str| order.iter().position(|f| f.name == name).unwrap_or(order.len());
        let mut all: Vec<ProfileConstant> =
            profile.constants.iter().map(|c| constant(&c.name)).collect();
        all.sort_by_key(|c| (position(&c.name), c.name.clone()));
        Ok(ProfileConstants { all, hardware: profile.hardware })
    }

    /// Sets a constant's value and origin.
    ///
    /// # Panics
    /// If there is no constant `name`, or if `value` is invalid for it.
    pub fn set(&mut self, name: &str, value: &str, origin: &str) {
        self.hardware.set(name, value).unwrap_or_else(|why| panic!("{name}: {why}"));
        let fields = Hardware::fields();
        let about = fields.iter().find(|f| f.name == name).map_or("", |f| f.about).trim();
        self.insert(name, value, about, origin);
    }

    /// Sets the constants that group slow fsyncs into bursts.
    pub(crate) fn set_fsync_bursts(&mut self, bursts: &FsyncBursts, origin: &str) {
        for field in FsyncBursts::fields() {
            let value = bursts.get(field.name).expect("every field has a value");
            self.insert(field.name, &value, field.about.trim(), origin);
        }
    }

    /// Sets the fixed CPU cost of a kind of work.
    pub(crate) fn set_base_cost(&mut self, kind: &str, cost: Duration, about: &str, origin: &str) {
        self.insert(&format!("cost.{kind}.base"), &show_duration(cost), about, origin);
    }

    fn insert(&mut self, name: &str, value: &str, about: &str, origin: &str) {
        let new = ProfileConstant {
            name: name.to_string(),
            value: value.to_string(),
            description: about.to_string(),
            origin: origin.to_string(),
            fitted_on_rows: Vec::new(),
            fitted_range: None,
        };
        match self.all.iter_mut().find(|c| c.name == name) {
            Some(old) => *old = new,
            None => self.all.push(new),
        }
    }

    /// Returns a copy with `change` applied to each quantile of the one-way link latency, in
    /// nanoseconds.
    pub(crate) fn map_link_latency(
        &self,
        origin: &str,
        change: impl Fn(u64) -> u64,
    ) -> ProfileConstants {
        let mut copy = self.clone();
        copy.set("link_latency", &show_quantiles(&self.hardware.link_latency.map(change)), origin);
        copy
    }

    /// Returns a copy with `change` applied to each quantile of the fsync latency, in nanoseconds.
    pub(crate) fn map_fsync_latency(
        &self,
        origin: &str,
        change: impl Fn(u64) -> u64,
    ) -> ProfileConstants {
        let mut copy = self.clone();
        copy.set("disk_sync", &show_quantiles(&self.hardware.disk_sync.map(change)), origin);
        copy
    }

    /// Looks up a constant by name.
    pub fn get(&self, name: &str) -> Option<&ProfileConstant> {
        self.all.iter().find(|c| c.name == name)
    }

    /// Returns the text of the profile file, with `header` as a leading comment.
    pub fn to_toml(&self, header: &str) -> String {
        let mut out: String = header.lines().map(|line| format!("# {line}\n")).collect();
        for constant in &self.all {
            let ProfileConstant { name, value, description, origin, fitted_on_rows, .. } = constant;
            let rows: Vec<String> =
                fitted_on_rows.iter().map(|row| quote_toml_string(row)).collect();
            out += &format!(
                "\n[{name}]\nvalue = {}\nabout = {}\norigin = {}\nfitted_on = [{}]\n",
                quote_toml_string(value),
                quote_toml_string(description),
                quote_toml_string(origin),
                rows.join(", ")
            );
            if let Some(range) = &constant.fitted_range {
                out += &format!("fitted_range = {}\n", quote_toml_string(range));
            }
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SSD_LAN_PROFILE: &str = include_str!("../../../profiles/ssd_lan.toml");

    fn parse_profile(text: &str) -> Result<ProfileConstants, String> {
        let doc = TomlDoc::parse("x.toml", text, "profile").map_err(|p| join_problems(&p))?;
        ProfileConstants::from_doc(&doc, "x.toml").map_err(|why| why.message)
    }

    #[test]
    fn profile_round_trips_through_toml() {
        let first = parse_profile(SSD_LAN_PROFILE).unwrap();
        let again = parse_profile(&first.to_toml("A copy.")).unwrap();
        assert_eq!(first.all, again.all);
        assert!(first.to_toml("A copy.").starts_with("# A copy.\n\n[link_latency]\n"));
    }

    #[test]
    fn copy_keeps_the_range_of_a_fit() {
        let cost = "[cost.row.base]\nvalue = '1us'\nabout = 'A.'\norigin = 'B.'\n\
                    fitted_on = ['a: b']\nfitted_range = '1MB..2MB'\n";
        let profile = parse_profile(&format!("{SSD_LAN_PROFILE}\n{cost}")).unwrap();
        assert!(profile.to_toml("").contains("fitted_range = \"1MB..2MB\""));
    }

    #[test]
    fn incomplete_profile_is_rejected() {
        let why =
            parse_profile("[cores]\nvalue = 4\nabout = \"a\"\norigin = \"b\"\nfitted_on = []\n");
        assert!(
            why.unwrap_err()
                .starts_with("`x.toml` is not a complete profile: the profile is missing")
        );
        let why = parse_profile(&SSD_LAN_PROFILE.replace("[cores]", "[coers]")).unwrap_err();
        assert!(why.contains("is missing `cores`"), "{why}");
    }

    proptest! {
        #[test]
        fn any_origin_round_trips_through_toml(origin in "\\PC{0,20}[\\x00-\\x7f]{0,9}") {
            let mut all = parse_profile(SSD_LAN_PROFILE).unwrap();
            all.set("cores", "3", &origin);
            let again = parse_profile(&all.to_toml("")).unwrap();
            let found = again.all.iter().find(|c| c.name == "cores").unwrap();
            prop_assert_eq!(&found.origin, &origin);
        }
    }
}
