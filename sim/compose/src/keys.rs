//! Classifies the keys of the compose specification as accepted, not modelled or refused.

use crate::diagnostics::Diagnostics;
use crate::error::suggest;
use crate::node::{Node, Value};

/// The keys of one kind of mapping. Lists of names are separated by whitespace.
pub(crate) struct KeySet {
    /// Precedes a key in the list of unmodelled keys.
    prefix: &'static str,
    /// The keys that are simulated, and those that no container could notice, such as labels.
    accepted: &'static str,
    /// The keys that a verdict names. Their values are not validated.
    unmodelled: &'static str,
    refused: &'static [Refusal],
    /// Accepted keys whose value is a mapping.
    nested: &'static [(&'static str, KeySet)],
}

struct Refusal {
    keys: &'static str,
    /// The values that the simulation satisfies anyway. An empty value is always accepted.
    accepted_values: &'static str,
    /// The values that seldom matter to a service.
    unmodelled_values: &'static str,
    advice: &'static str,
}

const fn keys(prefix: &'static str, accepted: &'static str, unmodelled: &'static str) -> KeySet {
    KeySet { prefix, accepted, unmodelled, refused: &[], nested: &[] }
}

const fn refuse(
    keys: &'static str,
    accepted_values: &'static str,
    advice: &'static str,
) -> Refusal {
    Refusal { keys, accepted_values, unmodelled_values: "", advice }
}

pub(crate) const TOP_LEVEL: KeySet =
    keys("", "name include services volumes secrets configs version networks", "models");
pub(crate) const INCLUDE: KeySet = keys("include.", "path env_file project_directory", "");
pub(crate) const EXTENDS: KeySet = keys("extends.", "service file", "");
pub(crate) const ENV_FILE: KeySet = keys("env_file.", "path required format", "");
pub(crate) const DEPENDENCY: KeySet = keys("depends_on.", "condition required", "restart");
pub(crate) const PORT: KeySet =
    keys("ports.", "target protocol name mode host_ip published app_protocol", "");
pub(crate) const NETWORK: KeySet = keys(
    "networks.",
    "aliases ipv4_address priority gw_priority",
    "ipv6_address interface_name link_local_ips mac_address driver_opts",
);

pub(crate) const SERVICE: KeySet = KeySet {
    prefix: "",
    accepted: "annotations attach build command configs container_name depends_on develop \
        entrypoint env_file environment expose extends extra_hosts group_add hostname image init \
        isolation label_file labels links logging network_mode networks ports profiles \
        pull_policy pull_refresh_after read_only restart scale secrets shm_size stdin_open \
        stop_grace_period stop_signal tmpfs user volumes volumes_from working_dir",
    unmodelled: "blkio_config cap_add cap_drop cgroup cgroup_parent cpu_count cpu_percent \
        cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset \
        device_cgroup_rules dns dns_opt dns_search domainname mac_address mem_limit \
        mem_reservation mem_swappiness memswap_limit oom_kill_disable oom_score_adj pids_limit \
        privileged security_opt storage_opt sysctls tty ulimits userns_mode",
    refused: &[
        Refusal {
            unmodelled_values: "host",
            ..refuse("pid ipc uts", "private shareable", "each service has its own, so remove it")
        },
        refuse("devices gpus", "", NO_DEVICES),
        refuse("external_links", "", "add each container as a service"),
        refuse(
            "platform",
            "linux amd64 linux/amd64 linux/x86_64 linux/amd64/v1 linux/amd64/v2",
            "use a linux/amd64 image",
        ),
        refuse("runtime", "runc crun io.containerd.runc.v2", "use an image that runs with runc"),
        refuse("pre_start post_start pre_stop", "", "run the command from the entrypoint"),
        refuse(
            "provider models use_api_socket credential_spec",
            "false",
            "there is no container engine, so remove it",
        ),
    ],
    nested: &[("deploy", DEPLOY), ("healthcheck", HEALTHCHECK)],
};

const NO_DEVICES: &str = "a simulated host has no real devices, so remove it";

const HEALTHCHECK: KeySet =
    keys("healthcheck.", "test disable interval timeout retries start_period start_interval", "");

/// Only Swarm reads most of these.
const DEPLOY: KeySet = KeySet {
    nested: &[
        (
            "restart_policy",
            keys("deploy.restart_policy.", "condition max_attempts delay window", ""),
        ),
        ("resources", RESOURCES),
    ],
    ..keys(
        "deploy.",
        "replicas mode endpoint_mode labels rollback_config update_config placement",
        "",
    )
};

const RESOURCES: KeySet =
    KeySet { nested: &[("reservations", RESERVATIONS)], ..keys("deploy.resources.", "", "limits") };

const RESERVATIONS: KeySet = KeySet {
    refused: &[refuse("devices", "", NO_DEVICES)],
    ..keys("deploy.resources.reservations.", "", "cpus memory generic_resources")
};

pub(crate) const MOUNT: KeySet = KeySet {
    nested: &[
        ("bind", keys("volumes.bind.", "create_host_path propagation recursive selinux", "")),
        ("volume", keys("volumes.volume.", "nocopy subpath labels", "")),
        ("tmpfs", keys("volumes.tmpfs.", "size mode", "")),
    ],
    ..keys("volumes.", "type source target read_only consistency image", "")
};

pub(crate) const VOLUME_DEFINITION: KeySet = KeySet {
    refused: &[refuse("driver", "local", "use a local volume")],
    ..keys("volumes.", "name external driver_opts labels", "")
};

/// Compose ignores the owner and the mode of a secret or config that is a file.
pub(crate) const FILE_REFERENCE: KeySet = keys("", "source target uid gid mode", "");

/// The definition of a secret or a config.
pub(crate) const FILE_DEFINITION: KeySet = KeySet {
    refused: &[refuse(
        "external driver driver_opts template_driver",
        "false",
        "write the value to a file and name it with `file`",
    )],
    ..keys("", "file content environment name labels", "")
};

impl KeySet {
    /// Records the unmodelled, refused and unknown keys of a mapping.
    pub fn check(&self, node: &Node, diagnostics: &mut Diagnostics) {
        if matches!(node.value, Value::Null) {
            return;
        }
        for (key, value) in diagnostics.recover(node.map().map(Some)).into_iter().flatten() {
            if contains(self.unmodelled, key) {
                if !value.is_empty() && value.as_str() != Some("false") {
                    diagnostics.not_modelled(format!("{}{key}", self.prefix));
                }
            } else if let Some((_, keys)) = self.nested.iter().find(|(name, _)| name == key) {
                keys.check(value, diagnostics);
            } else if let Some(refusal) = self.refused.iter().find(|it| contains(it.keys, key)) {
                let is_among = |values| value.as_str().is_some_and(|it| contains(values, it));
                if is_among(refusal.unmodelled_values) {
                    diagnostics.not_modelled(format!("{}{key}", self.prefix));
                } else if !value.is_empty() && !is_among(refusal.accepted_values) {
                    diagnostics.error(value.error(format!("not supported; {}", refusal.advice)));
                }
            } else if !contains(self.accepted, key) && !key.starts_with("x-") {
                let advice = suggest(key, self.names(), "remove it or prefix it with `x-`");
                diagnostics.error(value.error(format!("unknown key; {advice}")));
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        [self.accepted, self.unmodelled]
            .into_iter()
            .chain(self.refused.iter().map(|refusal| refusal.keys))
            .chain(self.nested.iter().map(|(name, _)| *name))
            .flat_map(str::split_whitespace)
    }
}

fn contains(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|item| item == name)
}
