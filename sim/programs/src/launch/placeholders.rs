//! Expands the placeholders in a host's commands, environment and templates.
//!
//! | placeholder | expands to |
//! | --- | --- |
//! | `{id}`, `{host}` | the host's number and name |
//! | `{hosts}`, `{peers}`, `{GROUP}` | a list of names, separated by commas |
//! | `{hosts:7000}` | the same with a port after each name |
//! | `{hosts\|TEXT}` | `TEXT` for each host, with that host's `{id}` and `{host}` |
//! | `{VARIABLE}` | its value |
//! | `{=NAME}` | `{NAME}`, for any of these |
//!
//! Any other text in braces stays as it is.

use host::program::ScenarioNames;
use host::{Host, Member, Members};
use util::Invalid;

/// The values of the placeholders on one host.
pub struct Placeholders<'a> {
    host_name: &'a str,
    members: &'a Members,
    names: ScenarioNames,
}

impl<'a> Placeholders<'a> {
    pub fn of_host(host: &'a Host, members: &'a Members) -> Placeholders<'a> {
        Placeholders { host_name: host.name(), members, names: host.scenario_names() }
    }

    /// For a host outside any scenario, which has no variables or groups.
    pub fn without_scenario(host_name: &'a str, members: &'a Members) -> Placeholders<'a> {
        Placeholders { host_name, members, names: ScenarioNames::default() }
    }

    pub fn members(&self) -> &Members {
        self.members
    }

    pub fn expand(&self, text: &str) -> String {
        self.expand_names(&self.expand_phrases(text))
    }

    /// Splits a line as a shell does, and expands it. Variables and `TEXT` may become several
    /// words, while an empty list of names remains a word.
    pub fn split(&self, line: &str) -> Option<Vec<String>> {
        let words = shlex::split(&self.expand_phrases(line))?;
        Some(words.iter().map(|word| self.expand_names(word)).collect())
    }

    /// Like [`Self::split`], for a line that must have a command.
    pub fn split_command(&self, line: &str) -> Result<Vec<String>, Invalid> {
        super::command::require_command(line, self.split(line))
    }

    /// Expands the placeholders whose values may contain spaces.
    fn expand_phrases(&self, text: &str) -> String {
        let text = replace_placeholders(text, &|name| self.names.variables.get(name).cloned());
        replace_placeholders(&text, &|placeholder| {
            let (list, template) = placeholder.split_once('|')?;
            let for_member = |member: &Member| {
                template.replace("{id}", &member.id.to_string()).replace("{host}", &member.name)
            };
            let separator = if template.ends_with(char::is_whitespace) { "" } else { "," };
            Some(self.list(list)?.into_iter().map(for_member).collect::<Vec<_>>().join(separator))
        })
    }

    fn expand_names(&self, text: &str) -> String {
        replace_placeholders(text, &|placeholder| match placeholder.strip_prefix('=') {
            Some(name) => (self.names.variables.contains_key(name)
                || self.value_of(name.trim_start_matches('=')).is_some())
            .then(|| format!("{{{name}}}")),
            None => self.value_of(placeholder),
        })
    }

    fn value_of(&self, placeholder: &str) -> Option<String> {
        match placeholder {
            "id" => Some(self.members.me.to_string()),
            "host" => Some(self.host_name.to_string()),
            _ => {
                let (list, port) = placeholder.split_once(':').unwrap_or((placeholder, ""));
                let port = if port.is_empty() { String::new() } else { format!(":{port}") };
                let address = |member: &Member| format!("{}{port}", member.name);
                Some(self.list(list)?.into_iter().map(address).collect::<Vec<_>>().join(","))
            }
        }
    }

    /// The hosts of the list `name`. `hosts` is this host's group. The hosts without a group form
    /// one too, which is also that of the clients, unless it is empty.
    fn list(&self, name: &str) -> Option<Vec<&'a Member>> {
        let group_of = |host: &str| {
            let mut groups = self.names.groups.iter();
            groups
                .find(|(_, hosts)| hosts.iter().any(|it| it == host))
                .map(|(name, _)| name.as_str())
        };
        let group = match name {
            "hosts" | "peers" => group_of(self.host_name),
            _ => Some(self.names.groups.get_key_value(name)?.0.as_str()),
        };
        let all = self.members.all.iter();
        let mut list: Vec<_> = all.clone().filter(|it| group_of(&it.name) == group).collect();
        if list.is_empty() {
            list = all.collect();
        }
        list.retain(|member| name != "peers" || member.name != self.host_name);
        Some(list)
    }
}

/// Turns `{=NAME}` into `{NAME}` for the built-in names, so that an executable can be looked up
/// before there is a host.
pub(super) fn unescape(text: &str) -> String {
    let members = Members { me: 0, all: Vec::new() };
    let built_in = Placeholders::without_scenario("", &members);
    replace_placeholders(text, &|placeholder| {
        let name = placeholder.strip_prefix('=')?;
        built_in.value_of(name.trim_start_matches('=')).map(|_| format!("{{{name}}}"))
    })
}

/// Replaces each `{..}` for whose content `value_of` has a value. Other pairs of braces may contain
/// placeholders.
fn replace_placeholders(text: &str, value_of: &dyn Fn(&str) -> Option<String>) -> String {
    let mut result = String::with_capacity(text.len());
    // The positions in `result` of the braces that are still open.
    let mut open_braces = Vec::new();
    for character in text.chars() {
        if character == '{' {
            open_braces.push(result.len());
        } else if character == '}'
            && let Some(start) = open_braces.pop()
            && result.len() - start <= PLACEHOLDER_BYTES_MAX
            && let Some(value) = value_of(&result[start + 1..])
        {
            result.truncate(start);
            result.push_str(&value);
            continue;
        }
        result.push(character);
    }
    result
}

/// Longer text in braces is not examined, so that deep nesting does not take quadratic time.
const PLACEHOLDER_BYTES_MAX: usize = 4096;

#[cfg(test)]
mod tests {
    use host::Addr;
    use proptest::prelude::*;

    use super::*;

    fn members() -> Members {
        let member = |id| Member {
            id,
            name: format!("n{id}"),
            peer_addr: Addr(format!("n{id}:7000")),
            client_addr: Addr(format!("n{id}:8000")),
        };
        Members { me: 2, all: (1..=3).map(member).collect() }
    }

    #[test]
    fn placeholders_expand_for_each_host() {
        let members = members();
        let expand = |text| Placeholders::without_scenario("n2", &members).expand(text);
        assert_eq!(expand("--id={id}"), "--id=2");
        assert_eq!(expand("{host}/{peers}"), "n2/n1,n3");
        assert_eq!(expand("{peers:7000} {hosts:80}"), "n1:7000,n3:7000 n1:80,n2:80,n3:80");
        assert_eq!(
            expand("{peers|{host}=http://{host}:1} {host}"),
            "n1=http://n1:1,n3=http://n3:1 n2"
        );
        assert_eq!(expand("{peers|server.{id}\n}"), "server.1\nserver.3\n");
        assert_eq!(expand("{peers:7"), "{peers:7");
        assert_eq!(expand("{\"id\": {id}, \"a\": {b|c}}"), "{\"id\": 2, \"a\": {b|c}}");
    }

    #[test]
    fn lists_follow_the_groups() {
        let members = members();
        let mut names = ScenarioNames::default();
        names.groups.insert("proxy".into(), vec!["n3".into()]);
        let on = |host_name| {
            let placeholders = Placeholders { host_name, members: &members, names: names.clone() };
            placeholders.expand("{hosts}/{peers}/{proxy:80}")
        };
        assert_eq!(on("n2"), "n1,n2/n1/n3:80");
        assert_eq!(on("n3"), "n3//n3:80");
        assert_eq!(on("c1"), "n1,n2/n1,n2/n3:80");
    }

    #[test]
    fn only_variables_and_repeated_text_change_the_number_of_words() {
        let members = Members { me: 1, all: members().all[..1].to_vec() };
        let mut placeholders = Placeholders::without_scenario("n1", &members);
        placeholders.names.variables.insert("options".into(), "-a '{host} b'".into());
        let words = placeholders.split("run {options} {peers} {hosts|-j {host} }").unwrap();
        assert_eq!(words, ["run", "-a", "n1 b", "", "-j", "n1"]);
    }

    proptest! {
        #[test]
        fn text_without_known_names_is_unchanged(text in "[{}|:aé \n]{0,30}") {
            let members = members();
            prop_assert_eq!(Placeholders::without_scenario("n2", &members).expand(&text), text);
        }
    }
}
