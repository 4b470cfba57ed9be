//! Builds the configuration of a node or a client from flags and a config file. The file is parsed
//! by the same reader as scenarios: size and depth are limited, an unknown key is rejected with the
//! closest match, and every error has a file, line and column. A relative data directory is
//! relative to the config file, or to the working directory if given as a flag.
//!
//! Not supported: including other files, and settings from environment variables.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use config::doc::{Problem, SettingsReader, TomlDoc};
use config::text::{self, ReadError};
use host::{Addr, Member, Members};

use super::args::{ClientOptions, ServeArgs};
use super::{CliError, DynNodeConfig, NODE_TYPES, NodeType};

/// Everything needed to start a node.
pub struct NodeSpec {
    pub(super) node_type: &'static NodeType,
    pub(super) config: Box<dyn DynNodeConfig>,
    pub(super) members: Members,
    pub(super) data_dir: PathBuf,
}

/// The contents of a config file.
struct ConfigFileContents {
    config: Box<dyn DynNodeConfig>,
    me: Option<u64>,
    data_dir: Option<PathBuf>,
    members: Vec<Member>,
}

/// Merges the flags and the config file, and validates the result.
pub fn build_node_spec(
    node_type: &'static NodeType,
    flags: &ServeArgs,
) -> Result<NodeSpec, CliError> {
    let file_doc = match &flags.config {
        Some(path) => load_config_doc(path)?,
        None => TomlDoc::default(),
    };
    let mut doc = file_doc.clone();
    for (key, value) in &flags.sets {
        doc.set(&format!("config.{key}"), value);
    }
    let contents = read_config_doc(&doc, flags.config.as_deref(), node_type)?;
    let config = contents.config;
    config.validate().map_err(|why| settings_conflict_error(node_type, &file_doc, flags, &why))?;
    let flag_members = members_from_flags(&flags.peers, &flags.clients)?;
    let from_flags = !flag_members.is_empty();
    let all = if from_flags { flag_members } else { contents.members };
    if all.is_empty() {
        if let Some(path) = &flags.config {
            return Err(no_members_error(path));
        }
        let text = "no members given; pass --config FILE, or --peers and --clients";
        return Err(CliError::usage(text));
    }
    let me = flags
        .me
        .or(contents.me)
        .ok_or_else(|| CliError::usage("no member id given; pass --me N"))?;
    let members = Members { me, all };
    if members.get(me).is_none() {
        let text = format!("there is no member {me}; valid ids are 1 to {}", members.all.len());
        return Err(invalid_value_error(flags, flags.me.is_some(), &text));
    }
    if node_type.advertises_addresses {
        check_advertised_addresses(&members.all)
            .map_err(|why| invalid_value_error(flags, from_flags, &why))?;
    }
    // A shell does not expand `--data=~/n1`.
    let data = flags.data.as_deref().map(|path| expand_home(path, std::env::home_dir()));
    let data = data.transpose().map_err(CliError::usage)?.or(contents.data_dir);
    let data_dir =
        data.ok_or_else(|| CliError::usage("no data directory given; pass --data DIR"))?;
    Ok(NodeSpec { node_type, config, members, data_dir })
}

/// Returns a usage error if the invalid value came from a flag, and a config file error otherwise.
fn invalid_value_error(flags: &ServeArgs, from_flags: bool, text: &str) -> CliError {
    match &flags.config {
        Some(path) if !from_flags => {
            CliError::bad_config_file(format!("{}: {text}", path.display()))
        }
        _ => CliError::usage(text),
    }
}

/// Returns whether `addr` is a wildcard such as `0.0.0.0`, which is valid for listening but not for
/// connecting.
pub fn is_wildcard(addr: &Addr) -> bool {
    addr.0.parse::<SocketAddr>().is_ok_and(|addr| addr.ip().is_unspecified())
}

/// Checks that no member would advertise a wildcard address to clients.
fn check_advertised_addresses(members: &[Member]) -> Result<(), String> {
    match members.iter().map(|member| &member.client_addr).find(|addr| is_wildcard(addr)) {
        Some(addr) => Err(format!(
            "cannot advertise the wildcard address {addr} to clients; use an address at which \
             they can reach this member"
        )),
        None => Ok(()),
    }
}

/// Returns the error for settings that conflict with each other. It is a usage error if the file is
/// valid without `--set`, and a config file error otherwise.
fn settings_conflict_error(
    node: &NodeType,
    file_doc: &TomlDoc,
    flags: &ServeArgs,
    why: &str,
) -> CliError {
    let file_only = read_config_doc(file_doc, flags.config.as_deref(), node);
    let is_file_valid = file_only.is_ok_and(|contents| contents.config.validate().is_ok());
    match &flags.config {
        Some(path) if !is_file_valid => {
            CliError::bad_config_file(format!("{}: {why}", path.display()))
        }
        _ => CliError::usage(format!("--set: {why}")),
    }
}

fn no_members_error(path: &Path) -> CliError {
    let text = "no members are defined; add a [[member]] table with id, peer and client for each";
    CliError::bad_config_file(format!("{}: {text}", path.display()))
}

/// Returns the error for a config file that belongs to a different node type.
fn wrong_node_type_error(path: &Path, expected: &str, other: &str) -> CliError {
    let text = format!("this file configures a {other}, but the command needs a {expected}");
    CliError::bad_config_file(format!("{}: {text}", path.display()))
}

/// Returns the members that a client may contact. Addresses from `--clients` are numbered in the
/// order given.
pub fn members_for_client(options: &ClientOptions) -> Result<Members, CliError> {
    let all = match &options.config {
        Some(path) => {
            let doc = load_config_doc(path)?;
            let parse_as = |node: &NodeType| read_config_doc(&doc, Some(path), node);
            let store = &NODE_TYPES[0];
            let others = &NODE_TYPES[1..];
            let contents = parse_as(store).map_err(|error| {
                match others.iter().find(|node| parse_as(node).is_ok()) {
                    Some(other) => wrong_node_type_error(path, store.name, other.name),
                    None => error,
                }
            });
            contents?.members
        }
        None => members_from_flags(&options.clients, &options.clients)?,
    };
    if all.is_empty() {
        if let Some(path) = &options.config {
            return Err(no_members_error(path));
        }
        let text = "no address to connect to; pass --clients ADDR,... or --config FILE";
        return Err(CliError::usage(text));
    }
    Ok(Members { me: 0, all })
}

fn load_config_doc(path: &Path) -> Result<TomlDoc, CliError> {
    let text = text::read_text_file(path).map_err(|error| match error {
        ReadError::Io(why) => CliError::io(why),
        ReadError::Data(problem) => CliError::bad_config_file(problem.to_string()),
    })?;
    TomlDoc::parse(&path.display().to_string(), &text, "")
        .map_err(|problems| problems_to_cli_error(&problems))
}

/// Returns a usage error if all problems come from `--set`, and a config file error otherwise.
fn problems_to_cli_error(problems: &[Problem]) -> CliError {
    let text = problems.iter().map(Problem::to_string).collect::<Vec<_>>().join("\n");
    let from_flags = problems.iter().all(|problem| problem.place == "--set");
    if from_flags { CliError::usage(text) } else { CliError::bad_config_file(text) }
}

fn read_config_doc(
    doc: &TomlDoc,
    file: Option<&Path>,
    node_type: &NodeType,
) -> Result<ConfigFileContents, CliError> {
    let mut reader = SettingsReader::new(doc);
    let config = (node_type.default_config)();
    let mut contents = ConfigFileContents { config, me: None, data_dir: None, members: Vec::new() };
    if let Some(text) = reader.read_scalar("", "me") {
        match text.parse() {
            Ok(me) => contents.me = Some(me),
            Err(_) => reader.add_problem(
                "me",
                format!("`{text}` is not a member id; expected a number such as 1"),
            ),
        }
    }
    if let Some(text) = reader.read_scalar("", "data") {
        let dir = file.and_then(Path::parent).unwrap_or(Path::new(""));
        match expand_home(Path::new(&text), std::env::home_dir()) {
            Ok(path) => contents.data_dir = Some(dir.join(path)),
            Err(why) => reader.add_problem("data", why),
        }
    }
    reader.declare_key("", "member");
    for at in 0..doc.count_tables("member") {
        contents.members.extend(read_member_section(&mut reader, &format!("member.{at}")));
    }
    let fields = (node_type.setting_fields)();
    reader.read_fields("config", "", &fields, &mut |name, text| contents.config.set(name, text));
    reader.finish();
    if reader.problems.is_empty() {
        contents.members.sort_by_key(|member| member.id);
        if let Err(text) = validate_members(&contents.members) {
            reader.add_problem("member", text);
        }
    }
    if reader.problems.is_empty() {
        Ok(contents)
    } else {
        Err(problems_to_cli_error(&reader.problems))
    }
}

fn read_member_section(reader: &mut SettingsReader<'_>, section: &str) -> Option<Member> {
    let texts = ["id", "peer", "client"].map(|name| {
        let text = reader.read_scalar(section, name);
        if text.is_none() {
            reader.add_problem(section, format!("`{name}` is missing"));
        }
        text
    });
    let [Some(id), Some(peer), Some(client)] = texts else { return None };
    let id = id.parse().ok().filter(|id| *id > 0).or_else(|| {
        reader.add_problem(&format!("{section}.id"), "expected a member id of 1 or more");
        None
    });
    let peer = parse_address(&peer)
        .map_err(|why| reader.add_problem(&format!("{section}.peer"), why))
        .ok();
    let client = parse_address(&client)
        .map_err(|why| reader.add_problem(&format!("{section}.client"), why))
        .ok();
    Some(Member::new(id?, peer?, client?))
}

/// Builds the members from `--peers` and `--clients`, with ids starting at 1.
fn members_from_flags(peers: &[String], clients: &[String]) -> Result<Vec<Member>, CliError> {
    if peers.len() != clients.len() {
        let text = format!(
            "--peers and --clients must have the same number of addresses, but have {} and {}",
            peers.len(),
            clients.len()
        );
        return Err(CliError::usage(text));
    }
    let pairs = (1..).zip(peers.iter().zip(clients));
    let member = |(id, (peer, client)): (u64, (&String, &String))| {
        Ok(Member::new(id, parse_address(peer)?, parse_address(client)?))
    };
    pairs.map(member).collect::<Result<_, String>>().map_err(CliError::usage)
}

fn parse_address(text: &str) -> Result<Addr, String> {
    let text = text.trim();
    let is_valid = |(host, port): (&str, &str)| {
        !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    match text.rsplit_once(':').is_some_and(is_valid) {
        true => Ok(Addr::from(text)),
        false => {
            Err(format!("`{text}` is not an address; expected HOST:PORT, such as 127.0.0.1:7001"))
        }
    }
}

/// Checks that the ids are 1 to the number of members, and that no address is repeated.
fn validate_members(members: &[Member]) -> Result<(), String> {
    let gap = (1..).zip(members).find(|(id, member)| member.id != *id);
    if let Some((id, member)) = gap {
        return Err(match member.id < id {
            true => format!("duplicate member id {}", member.id),
            false => format!(
                "member {} is defined, but member {id} is missing; ids must be consecutive",
                member.id
            ),
        });
    }
    let mut addrs: Vec<&Addr> =
        members.iter().flat_map(|m| [&m.peer_addr, &m.client_addr]).collect();
    addrs.sort();
    match addrs.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(pair) => Err(format!("address {} is used twice", pair[0])),
        None => Ok(()),
    }
}

/// Replaces a leading `~` with the home directory, as a shell does. `~user` is rejected.
fn expand_home(path: &Path, home: Option<PathBuf>) -> Result<PathBuf, String> {
    if !path.as_os_str().as_encoded_bytes().starts_with(b"~") {
        return Ok(path.to_path_buf());
    }
    match (path.strip_prefix("~"), home) {
        (Ok(rest), Some(home)) => Ok(home.join(rest)),
        _ => Err(format!("cannot expand `~` in `{}`; write the full path", path.display())),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VALID_CONFIG_TOML: &str = "me = 2\ndata = \"n2\"\n\
        [[member]]\nid = 1\npeer = \"a:1\"\nclient = \"a:2\"\n\
        [[member]]\nid = 2\npeer = \"b:1\"\nclient = \"b:2\"\n\
        [config]\nheartbeat = \"60ms\"\n";

    fn parse_config_text(text: &str) -> Result<ConfigFileContents, CliError> {
        let doc = TomlDoc::parse("dir/x.toml", text, "")
            .map_err(|problems| problems_to_cli_error(&problems))?;
        read_config_doc(&doc, Some(Path::new("dir/x.toml")), &NODE_TYPES[0])
    }

    fn config_error_message(text: &str) -> String {
        let failure = parse_config_text(text).err().expect("an error");
        assert_eq!(failure.exit_code, 65);
        failure.message
    }

    #[test]
    fn example_from_the_manual_parses() {
        let manual = include_str!("../../sim/docs/store.md");
        let block = manual.split("```toml\n").nth(1).and_then(|b| b.split("```").next());
        let contents =
            parse_config_text(block.expect("a TOML example in the manual")).ok().unwrap();
        assert_eq!((contents.me, contents.members.len()), (Some(1), 3));
    }

    #[test]
    fn leading_tilde_is_the_home_directory() {
        let expand = |path: &str| expand_home(Path::new(path), Some("/home/me".into()));
        assert_eq!(expand("~/n1"), Ok("/home/me/n1".into()));
        assert_eq!(expand("./~/n1"), Ok("./~/n1".into()));
        assert!(expand("~you/n1").unwrap_err().contains("write the full path"));
        assert!(expand_home(Path::new("~/n1"), None).is_err());
        let data = parse_config_text("data = \"~/n1\"").ok().unwrap().data_dir;
        assert_eq!(data, std::env::home_dir().map(|home| home.join("n1")));
    }

    #[test]
    fn file_gives_id_data_directory_and_members() {
        let contents = parse_config_text(VALID_CONFIG_TOML).ok().unwrap();
        assert_eq!((contents.me, contents.data_dir), (Some(2), Some(PathBuf::from("dir/n2"))));
        assert_eq!(contents.members[1], Member::new(2, "b:1", "b:2"));
        let absolute = parse_config_text("data = \"/var/n\"").ok().unwrap();
        assert_eq!(absolute.data_dir, Some(PathBuf::from("/var/n")));
    }

    #[test]
    fn errors_include_their_location() {
        let changed =
            |from: &str, to: &str| config_error_message(&VALID_CONFIG_TOML.replace(from, to));
        assert_eq!(
            changed("me = 2", "mee = 2"),
            "dir/x.toml:1:7: mee: unknown key; did you mean `me`?"
        );
        assert_eq!(
            changed("heartbeat", "heartbaet"),
            "dir/x.toml:12:13: config.heartbaet: unknown key; did you mean `heartbeat`?"
        );
        assert!(
            changed("\"60ms\"", "60").starts_with("dir/x.toml:12:13: config.heartbeat: `60` has")
        );
        assert!(changed("peer = \"b:1\"", "pier = \"b:1\"").contains("did you mean `peer`?"));
        assert!(
            changed("\"b:1\"", "\"b\"").starts_with("dir/x.toml:9:8: member.1.peer: `b` is not")
        );
        assert!(changed("b:1", "a:2").contains("a:2 is used twice"));
        assert!(changed("id = 2", "id = 1").contains("duplicate member id 1"));
        assert!(changed("id = 2", "id = 7").contains("member 2 is missing"));
        assert!(changed("[[member]]\nid = 1", "[[membre]]\nid = 1").contains("`member`"));
        assert!(
            config_error_message(&"x".repeat(config::doc::FILE_MAX + 1)).contains("the limit is")
        );
    }

    #[test]
    fn invalid_set_flag_is_a_usage_error() {
        let mut doc = TomlDoc::parse("x.toml", VALID_CONFIG_TOML, "").unwrap();
        doc.set("config.hartbeat", "1ms");
        let failure = read_config_doc(&doc, None, &NODE_TYPES[0]).err().unwrap();
        assert_eq!(failure.exit_code, 64);
        assert!(failure.message.contains("did you mean `heartbeat`?"), "{}", failure.message);
    }

    #[test]
    fn client_rejects_config_file_of_another_node_type() {
        let path = std::env::temp_dir().join(format!("wavetank-{}-b.toml", std::process::id()));
        let text = VALID_CONFIG_TOML.replace("heartbeat = \"60ms\"", "num_partitions = \"1\"");
        std::fs::write(&path, text).unwrap();
        let options = ClientOptions {
            clients: Vec::new(),
            config: Some(path.clone()),
            within: std::time::Duration::from_secs(1),
            format: super::super::args::OutputFormat::Human,
        };
        let failure = members_for_client(&options).expect_err("an error");
        let _ = std::fs::remove_file(path);
        let matches = failure
            .message
            .ends_with("this file configures a broker, but the command needs a store");
        assert_eq!((failure.exit_code, matches), (65, true), "{}", failure.message);
    }

    #[test]
    fn broker_rejects_wildcard_client_address() {
        let flags = |client: &str| ServeArgs {
            config: None,
            me: Some(1),
            data: Some(PathBuf::from("n1")),
            peers: vec!["0.0.0.0:1".to_string()],
            clients: vec![client.to_string()],
            sets: Vec::new(),
        };
        let broker = NODE_TYPES.iter().find(|node| node.name == "broker").expect("a broker");
        for wildcard in ["0.0.0.0:2", "[::]:2"] {
            let failure = build_node_spec(broker, &flags(wildcard)).err().expect("an error");
            let matches = failure
                .message
                .contains(&format!("cannot advertise the wildcard address {wildcard} to"));
            assert_eq!((failure.exit_code, matches), (64, true), "{}", failure.message);
            assert!(
                build_node_spec(&NODE_TYPES[0], &flags(wildcard)).is_ok(),
                "a store accepts a wildcard address"
            );
        }
        assert!(build_node_spec(broker, &flags("host:2")).is_ok());
    }

    fn expect_node_spec_error(text: &str, sets: &[(&str, &str)]) -> CliError {
        let dir = std::env::temp_dir();
        let path = dir.join(format!("wavetank-{}-{:016x}.toml", std::process::id(), sets.len()));
        std::fs::write(&path, text).unwrap();
        let flags = ServeArgs {
            config: Some(path.clone()),
            me: None,
            data: None,
            peers: Vec::new(),
            clients: Vec::new(),
            sets: sets.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        };
        let failure = build_node_spec(&NODE_TYPES[0], &flags).err().expect("an error");
        let _ = std::fs::remove_file(path);
        failure
    }

    #[test]
    fn errors_are_attributed_to_the_flag_or_the_file() {
        let from_flag = expect_node_spec_error(VALID_CONFIG_TOML, &[("heartbeat", "30s")]);
        assert_eq!(
            (from_flag.exit_code, from_flag.message.starts_with("--set: ")),
            (64, true),
            "{}",
            from_flag.message
        );
        let both = expect_node_spec_error(
            &VALID_CONFIG_TOML.replace("60ms", "30s"),
            &[("reads", "index"), ("reads", "lease")],
        );
        assert_eq!(
            (both.exit_code, both.message.contains(".toml: ")),
            (65, true),
            "{}",
            both.message
        );
        let empty = expect_node_spec_error(
            "",
            &[("reads", "index"), ("reads", "lease"), ("reads", "index")],
        );
        let names_file = empty.message.contains(".toml: no members are defined");
        assert_eq!((empty.exit_code, names_file), (65, true), "{}", empty.message);
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in ".{0,200}", cut in 0usize..300) {
            let _ = parse_config_text(&text);
            let _ = parse_config_text(&VALID_CONFIG_TOML.chars().take(cut).collect::<String>());
            let _ = parse_address(&text);
        }
    }
}
