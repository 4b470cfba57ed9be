//! Single keys of study files, for lists and recommendations.

use config::doc::TomlDoc;

use super::Library;
use super::machine::scalar_value;

impl Library {
    /// Returns the names of all studies, starting with those that prevent a named failure.
    pub fn study_names_for_listing(&self) -> Vec<String> {
        let mut names = self.study_names();
        names.sort_by_cached_key(|name| self.failure_prevented_by(name).is_none());
        names
    }

    /// Returns the study's `recommend.prevents`, if its file can be read and has that key.
    pub fn failure_prevented_by(&self, name_or_path: &str) -> Option<String> {
        self.study_key(name_or_path, "recommend.prevents")
    }

    /// Returns the `max` of the study's parameter at `index`, if it has one.
    pub fn param_max(&self, name_or_path: &str, index: usize) -> Option<String> {
        self.study_key(name_or_path, &format!("param.{index}.max"))
    }

    fn study_key(&self, name_or_path: &str, key: &str) -> Option<String> {
        let (_, file, text) = self.read_study_file(name_or_path).ok()?;
        scalar_value(&TomlDoc::parse(&file, &text, "").ok()?, key).filter(|value| !value.is_empty())
    }
}
