//! The node settings that a compose service amounts to. `storm` writes them into its scenario, except
//! for those that may contain the value of a variable. Those are [`REFERENCE`], and the loader of
//! scenarios derives them again.

pub mod mounts;

use std::collections::BTreeMap;
use std::sync::Arc;

use compose::{Healthcheck, Project, Service};
use host::settings::Setting;
use host::simulated::addresses::{Attachment, Networks};
use programs::Image;
use util::shell::quote_in_setting;

/// Stands for the value that the compose files give a setting. No variable or group has such a name.
pub const REFERENCE: &str = "{from compose}";

const DNS_LABEL_BYTES_MAX: usize = 63;
/// The placeholders that a group cannot be named after.
const RESERVED_NAMES: [&str; 5] = ["here", "host", "hosts", "id", "peers"];

/// The image of each service.
pub type Images = BTreeMap<String, Arc<Image>>;

/// A setting of a service's group that is text.
pub struct TextSetting {
    pub key: &'static str,
    /// Empty for the default.
    pub text: String,
    /// Whether the text may contain a value from the environment, from a file of variables or from
    /// `secrets`, and so must not be stored.
    pub has_variable: bool,
}

/// This process's environment, without what is not UTF-8.
pub fn environment() -> BTreeMap<String, String> {
    let variables = std::env::vars_os();
    variables
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect()
}

/// `volumes` is the service's result of [`mounts::settings`].
pub fn text_settings(project: &Project, service: &Service, volumes: &str) -> Vec<TextSetting> {
    let line =
        |words: &[String]| Vec::from_iter(words.iter().map(|it| quote(project, it))).join(" ");
    // Docker uses the image's entrypoint unless it is replaced, even by nothing.
    let entrypoint = service.entrypoint.as_deref();
    let entrypoint =
        entrypoint.map(|words| if words.is_empty() { "''".into() } else { line(words) });
    let variable = |(name, value): (&String, &Option<String>)| {
        value.as_ref().map_or(name.clone(), |value| format!("{name}={value}"))
    };
    let variables: Vec<_> = service.environment.iter().map(variable).collect();
    let extra_hosts = service.extra_hosts.iter().map(|(name, address)| format!("{name}={address}"));
    let ready = match &service.healthcheck {
        Healthcheck::Command(words) => format!("command:{}", line(words)),
        _ => String::new(),
    };
    // In the machine's network, each new container has the machine's name.
    let is_on_host = service.networks.iter().any(|it| it.network == "host");
    let hostname = service.hostname.clone().or(is_on_host.then(|| "{host}".into()));

    let has_any = |service: &str, keys: &[&str]| {
        keys.iter().any(|key| project.keys_with_variables[service].contains(*key))
    };
    let own = |keys: &[&str]| has_any(&service.name, keys);
    let anywhere = |keys: &[&str]| project.services.iter().any(|it| has_any(&it.name, keys));
    // Such mounts repeat the paths and the images of other services.
    let shares_mounts = volumes.contains("share=") || !service.volumes_from.is_empty();
    let mounts_have_variable = own(&["volumes", "tmpfs", "secrets", "configs"])
        || shares_mounts && anywhere(&["volumes", "image"]);
    let aliases_have_variable =
        own(&["container_name"]) || !service.link_aliases.is_empty() && anywhere(&["links"]);
    let settings = [
        ("image", service.image.clone(), own(&["image"])),
        ("entrypoint", entrypoint.unwrap_or_default(), own(&["entrypoint"])),
        ("run", service.command.as_deref().map(line).unwrap_or_default(), own(&["command"])),
        ("env", line(&variables), own(&["environment", "env_file"])),
        ("user", service.user.clone().unwrap_or_default(), own(&["user"])),
        ("group_add", service.added_groups.join(" "), own(&["group_add"])),
        ("folder", service.working_dir.clone().unwrap_or_default(), own(&["working_dir"])),
        ("volumes", volumes.into(), mounts_have_variable),
        ("hostname", hostname.unwrap_or_default(), own(&["hostname"])),
        ("aliases", aliases(project, service).join(" "), aliases_have_variable),
        ("networks", networks(service).show(), own(&["networks"])),
        ("extra_hosts", Vec::from_iter(extra_hosts).join(" "), own(&["extra_hosts"])),
        ("stop_signal", service.stop_signal.clone().unwrap_or_default(), own(&["stop_signal"])),
        ("ready", ready, own(&["healthcheck"])),
    ];
    settings.map(|(key, text, has_variable)| TextSetting { key, text, has_variable }).into()
}

/// The names that resolve to the service on all of its networks, besides that of its group.
fn aliases(project: &Project, service: &Service) -> Vec<String> {
    let own = Some(service.name.clone()).filter(|name| group_name(project, name) != *name);
    let replica = format!("{}-{}-{{#}}", project.name, service.name);
    let container = service.container_name.clone().unwrap_or(replica);
    // Docker accepts such a name, but no resolver can ask for it.
    let is_label = |it: &str| (1..=DNS_LABEL_BYTES_MAX).contains(&it.len());
    let mut aliases = service.link_aliases.clone();
    aliases.extend(own.into_iter().chain([container]));
    aliases.retain(|name| name.split('.').all(is_label));
    aliases
}

pub fn group_name(project: &Project, service: &str) -> String {
    let mut name = service.replace('.', "_");
    while RESERVED_NAMES.contains(&name.as_str())
        || name != service && project.services.iter().any(|it| it.name == name)
    {
        name.push('_');
    }
    name
}

/// Quotes a word so that nothing in it is taken for a placeholder.
fn quote(project: &Project, word: &str) -> String {
    let is_name = |text: &str| {
        let (list, _port) = text.split_once(':').unwrap_or((text, ""));
        ["id", "host"].contains(&text)
            || ["hosts", "peers"].contains(&list)
            || project.services.iter().any(|it| group_name(project, &it.name) == list)
    };
    let quoted = quote_in_setting(word);
    let mut parts = quoted.split('{');
    let start = parts.next().unwrap_or_default().to_string();
    parts.fold(start, |text, part| {
        let content = part.split('}').next().unwrap_or_default();
        // The second kind is expanded before the line is split, so an empty quote disarms it.
        let escape = match content {
            _ if is_name(content.trim_start_matches('=')) && part.contains('}') => "=",
            _ if ["here", "from compose"].contains(&content) || content.contains('|') => "''",
            _ => "",
        };
        format!("{text}{{{escape}{part}")
    })
}

fn networks(service: &Service) -> Networks {
    let convert = |it: &compose::Attachment| Attachment {
        network: it.network.replace([' ', ':'], "_"),
        aliases: it.aliases.clone(),
        address: it.address,
    };
    Networks(service.networks.iter().map(convert).collect())
}
