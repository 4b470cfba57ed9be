//! A profile that is being written: all constants of a machine in the order in which they are explained, each
//! with its origin. It begins as a copy of another one, so it is always whole; what becomes known replaces
//! what was there, and says where it is from.
//!
//! Left out: comments of the copied file, and rows that its constants were fitted on once they are replaced.

use std::path::Path;

use host::settings::Settings;
use host::unit::show_quantiles;
use kernel::doc::{Doc, Reader, Value};
use kernel::profile::{Hardware, Profile};

use kernel::error::{Error, join};
use kernel::session::Session;
use kernel::text::toml_string;

/// One constant as its file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constant {
    /// `disk_sync`, `cost.log_line.base`.
    pub name: String,
    /// With its unit.
    pub value: String,
    /// What it means.
    pub about: String,
    /// Where it is from.
    pub origin: String,
    fitted_on: Vec<String>,
}

/// The constants of a machine.
#[derive(Clone, Debug)]
pub struct Constants {
    all: Vec<Constant>,
    /// What they mean together.
    pub hardware: Hardware,
}

impl Constants {
    /// Those of a profile, by its name or path.
    pub fn load(session: &Session, name: &str) -> Result<Constants, Error> {
        if !host::text::is_toml(name) {
            let file = format!("{name}.toml");
            let is_word = session.library.profile_text(name).is_ok();
            if !is_word && Path::new(&file).is_file() {
                return Err(Error::usage(format!(
                    "--profile: a file goes by its whole name, `{file}`"
                )));
            }
            if !is_word && Path::new(name).is_file() {
                return Err(Error::usage(format!(
                    "--profile: `{name}` is no .toml file; `probe --fio` and `probe --ping` make \
                     one of those programs' output"
                )));
            }
            // A word that is none is told with its nearest.
            session.library.profile_text(name)?;
        }
        Constants::read(&session.library.profile(name)?, name)
    }

    fn read(doc: &Doc, name: &str) -> Result<Constants, Error> {
        let mut reader = Reader::new(doc);
        let profile = Profile::read(&mut reader);
        reader.finish();
        if let Some(problem) = reader.problems.iter().find(|p| p.text.contains("does not say")) {
            let text = format!("`{name}` is no whole machine: {}", problem.text);
            return Err(Error::data(text));
        }
        if !reader.problems.is_empty() {
            return Err(Error::data(join(&reader.problems)));
        }
        let text = |key: String| match doc.get(&key).map(|item| &item.value) {
            Some(Value::One(text)) => text.clone(),
            _ => String::new(),
        };
        let constant = |name: &str| Constant {
            name: name.to_string(),
            value: text(format!("profile.{name}.value")),
            about: text(format!("profile.{name}.about")),
            origin: text(format!("profile.{name}.origin")),
            fitted_on: match doc.get(&format!("profile.{name}.fitted_on")).map(|i| &i.value) {
                Some(Value::Many(rows)) => rows.clone(),
                _ => Vec::new(),
            },
        };
        let order = Hardware::fields();
        let place = |name: &str| order.iter().position(|f| f.name == name).unwrap_or(order.len());
        let mut all: Vec<Constant> = profile.constants.iter().map(|c| constant(&c.name)).collect();
        all.sort_by_key(|c| (place(&c.name), c.name.clone()));
        Ok(Constants { all, hardware: profile.hardware })
    }

    /// Puts another value in place of a constant's.
    ///
    /// # Panics
    /// If a machine has no such constant, or not this value.
    pub fn set(&mut self, name: &str, value: &str, origin: &str) {
        self.hardware.set(name, value).unwrap_or_else(|why| panic!("{name}: {why}"));
        let fields = Hardware::fields();
        let about = fields.iter().find(|f| f.name == name).map_or("", |f| f.about).trim();
        let new = Constant {
            name: name.to_string(),
            value: value.to_string(),
            about: about.to_string(),
            origin: origin.to_string(),
            fitted_on: Vec::new(),
        };
        match self.all.iter_mut().find(|c| c.name == name) {
            Some(old) => *old = new,
            None => self.all.push(new),
        }
    }

    /// The same machine with another time for each way over a link, in nanoseconds.
    pub fn with_links(&self, origin: &str, change: impl Fn(u64) -> u64) -> Constants {
        let mut other = self.clone();
        other.set("link_latency", &show_quantiles(&self.hardware.link_latency.map(change)), origin);
        other
    }

    /// The same machine with another time for each sync, in nanoseconds.
    pub fn with_syncs(&self, origin: &str, change: impl Fn(u64) -> u64) -> Constants {
        let mut other = self.clone();
        other.set("disk_sync", &show_quantiles(&self.hardware.disk_sync.map(change)), origin);
        other
    }

    /// A constant by its name.
    pub fn get(&self, name: &str) -> Option<&Constant> {
        self.all.iter().find(|c| c.name == name)
    }

    /// The file, with these lines of comment at its head.
    pub fn text(&self, head: &str) -> String {
        let mut out: String = head.lines().map(|line| format!("# {line}\n")).collect();
        for Constant { name, value, about, origin, fitted_on } in &self.all {
            let rows: Vec<String> = fitted_on.iter().map(|row| toml_string(row)).collect();
            out += &format!(
                "\n[{name}]\nvalue = {}\nabout = {}\norigin = {}\nfitted_on = [{}]\n",
                toml_string(value),
                toml_string(about),
                toml_string(origin),
                rows.join(", ")
            );
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SSD_LAN: &str = include_str!("../../../profiles/ssd_lan.toml");

    fn read(text: &str) -> Result<Constants, String> {
        let doc = Doc::parse("x.toml", text, "profile").map_err(|p| join(&p))?;
        Constants::read(&doc, "x.toml").map_err(|why| why.text)
    }

    #[test]
    fn a_copy_is_the_same_machine() {
        let first = read(SSD_LAN).unwrap();
        let again = read(&first.text("A copy.")).unwrap();
        assert_eq!(first.all, again.all);
        assert!(first.text("A copy.").starts_with("# A copy.\n\n[link_latency]\n"));
    }

    #[test]
    fn half_a_machine_is_refused() {
        let why = read("[cores]\nvalue = 4\nabout = \"a\"\norigin = \"b\"\nfitted_on = []\n");
        assert!(why.unwrap_err().starts_with("`x.toml` is no whole machine: the profile does not"));
        let why = read(&SSD_LAN.replace("[cores]", "[coers]")).unwrap_err();
        assert!(why.contains("does not say `cores`"), "{why}");
    }

    proptest! {
        #[test]
        fn any_origin_survives_the_file(origin in "\\PC{0,20}[\\x00-\\x7f]{0,9}") {
            let mut all = read(SSD_LAN).unwrap();
            all.set("cores", "3", &origin);
            let again = read(&all.text("")).unwrap();
            let found = again.all.iter().find(|c| c.name == "cores").unwrap();
            prop_assert_eq!(&found.origin, &origin);
        }
    }
}
