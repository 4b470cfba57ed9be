//! Reads the table `[compose]`, and replaces [`REFERENCE`] in the settings of groups with what the
//! compose files say.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::{Project, VariableNames};
use config::doc::{LocatedValue, RawValue, SettingsReader, TomlDoc};
use host::settings::Text;
use programs::ImageSettings;
use runner::library::machine::scalar_value;
use runner::library::{LoadError, error_at_key};

use crate::services::{self, Images, REFERENCE, group_name, mounts};

const TABLE: &str = "compose";
const KEYS: [&str; 6] = ["files", "name", "scale", "variables", "unset", "pwd"];

pub(super) fn resolve(mut doc: TomlDoc) -> Result<(TomlDoc, BTreeMap<String, String>), LoadError> {
    if !doc.has_table(TABLE) {
        return Ok((doc, BTreeMap::new()));
    }
    let reference = |key: &str| {
        let text = scalar_value(&doc, key).filter(|text| text.contains(REFERENCE))?;
        key.starts_with("cluster.").then(|| (key.to_string(), text))
    };
    let references: BTreeMap<String, String> = doc.keys().filter_map(reference).collect();
    let values = if references.is_empty() {
        BTreeMap::new()
    } else {
        // Only mounts depend on the images, which `--set` may have replaced.
        let needs_mounts = references.keys().any(|key| key.ends_with(".volumes"));
        values_by_key(&doc, &load(&doc)?, needs_mounts)?
    };
    for (key, text) in &references {
        let value = values.get(key).ok_or_else(|| {
            let why = "the compose files have no such service or setting; run `storm` again";
            error_at_key(&doc, key, why)
        })?;
        let text = text.replace(REFERENCE, value);
        let place = doc.get(key).expect("the key has a reference").place.clone();
        doc.remove(key);
        if !text.is_empty() {
            doc.set_if_absent(key, LocatedValue { value: RawValue::One(text), place });
        }
    }
    doc.remove(TABLE);
    Ok((doc, references))
}

fn load(doc: &TomlDoc) -> Result<Project, LoadError> {
    let error = |name: &str, text: String| error_at_key(doc, &format!("{TABLE}.{name}"), text);
    let scalar = |name: &str| scalar_value(doc, &format!("{TABLE}.{name}"));
    let list = |name: &str| SettingsReader::new(doc).read_list(TABLE, name).into_iter();
    let canonical = |key: &str, path: &Path| {
        path.canonicalize()
            .map_err(|why| error_at_key(doc, key, format!("{}: {why}", path.display())))
    };
    if let Some(name) = doc.children(TABLE).iter().find(|name| !KEYS.contains(&name.as_str())) {
        return Err(error(name, format!("unknown key; allowed: {}", KEYS.join(", "))));
    }
    let project = scalar_value(doc, "cluster.config.project").unwrap_or(".".into());
    let directory = canonical("cluster.config.project", project.as_ref())?;
    let files: Vec<PathBuf> = list("files").map(|file| directory.join(file)).collect();
    let scale = |text: String| {
        let scale =
            text.split_once('=').and_then(|(name, it)| Some((name.into(), it.parse().ok()?)));
        scale.ok_or_else(|| error("scale", format!("expected SERVICE=COUNT, not `{text}`")))
    };
    let scales: BTreeMap<String, u32> = list("scale").map(scale).collect::<Result<_, _>>()?;
    let mut environment = services::environment();
    environment.extend(scalar("name").map(|name| (compose::NAME_VARIABLE.to_string(), name)));
    if let Some(path) = scalar("pwd") {
        let path = canonical("compose.pwd", &directory.join(path))?;
        environment.insert("PWD".into(), path.display().to_string());
    }
    let names = VariableNames { set: list("variables").collect(), unset: list("unset").collect() };
    let mut project = compose::reload(&files, &environment, &scales, &names)
        .map_err(|why| error("variables", why.to_string()))?;
    project.directory = directory;
    Ok(project)
}

fn values_by_key(
    doc: &TomlDoc,
    project: &Project,
    needs_mounts: bool,
) -> Result<BTreeMap<String, String>, LoadError> {
    let key = |service: &str, name: &str| {
        format!("cluster.group.{}.{name}", group_name(project, service))
    };
    let mut volumes = BTreeMap::new();
    if needs_mounts {
        let mut images = Images::new();
        let mut previous_images = BTreeMap::new();
        for service in &project.services {
            let settings =
                ImageSettings { image: Text(service.image.clone()), ..ImageSettings::default() };
            let image = settings.open_image(&project.directory);
            let image =
                image.map_err(|why| error_at_key(doc, &key(&service.name, "image"), why))?;
            images.insert(service.name.clone(), image);
            let previous = scalar_value(doc, &key(&service.name, "previous_image"));
            previous_images.extend(previous.map(|image| (service.name.clone(), image)));
        }
        volumes = mounts::settings(project, &images, &previous_images);
    }
    let mut values = BTreeMap::new();
    for service in &project.services {
        let volumes = volumes.get(&service.name).map_or("", String::as_str);
        let settings = services::text_settings(project, service, volumes).into_iter();
        values.extend(settings.map(|setting| (key(&service.name, setting.key), setting.text)));
    }
    Ok(values)
}
