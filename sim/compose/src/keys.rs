//! Classifies the keys of the compose specification as supported, ignored or refused.

use crate::diagnostics::Diagnostics;
use crate::error::suggest;
use crate::node::{Node, Value};

/// The keys of one kind of mapping. Lists of names are separated by whitespace.
pub(crate) struct KeySet {
    /// Precedes a key in the list of ignored keys.
    prefix: &'static str,
    supported: &'static str,
    /// Their values are not validated.
    ignored: &'static str,
    refused: &'static [Refusal],
    /// Supported keys whose value is a mapping.
    nested: &'static [(&'static str, KeySet)],
}

struct Refusal {
    keys: &'static str,
    /// The values that the simulation satisfies anyway. An empty value is always accepted.
    accepted_values: &'static str,
    advice: &'static str,
}

const fn keys(prefix: &'static str, supported: &'static str, ignored: &'static str) -> KeySet {
    KeySet { prefix, supported, ignored, refused: &[], nested: &[] }
}

const fn refuse(
    keys: &'static str,
    accepted_values: &'static str,
    advice: &'static str,
) -> Refusal {
    Refusal { keys, accepted_values, advice }
}

pub(crate) const TOP_LEVEL: KeySet =
    keys("", "name include services volumes secrets configs", "version networks models");
pub(crate) const INCLUDE: KeySet = keys("include.", "path env_file project_directory", "");
pub(crate) const EXTENDS: KeySet = keys("extends.", "service file", "");
pub(crate) const ENV_FILE: KeySet = keys("env_file.", "path required format", "");
pub(crate) const DEPENDENCY: KeySet = keys("depends_on.", "condition required", "restart");
pub(crate) const PORT: KeySet =
    keys("ports.", "target protocol", "name mode host_ip published app_protocol");
pub(crate) const NETWORK: KeySet = keys(
    "networks.",
    "aliases",
    "ipv4_address ipv6_address interface_name link_local_ips mac_address driver_opts priority \
     gw_priority",
);

pub(crate) const SERVICE: KeySet = KeySet {
    prefix: "",
    supported: "build command configs container_name depends_on entrypoint env_file environment \
        expose extends hostname image init links networks ports profiles restart scale secrets \
        read_only stdin_open stop_grace_period stop_signal tmpfs user volumes working_dir",
    ignored: "annotations attach blkio_config cap_add cap_drop cgroup cgroup_parent cpu_count \
        cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset \
        develop device_cgroup_rules dns dns_opt isolation label_file labels logging mac_address \
        mem_limit mem_reservation mem_swappiness memswap_limit oom_kill_disable oom_score_adj \
        pids_limit privileged pull_policy pull_refresh_after security_opt shm_size \
        storage_opt tty ulimits userns_mode",
    refused: &[
        refuse("network_mode", "bridge default", "remove it and connect to services by name"),
        refuse("pid ipc uts", "private shareable", "each service is a separate host, so remove it"),
        refuse("volumes_from", "", "each service has its own disk, so list its `volumes`"),
        refuse("sysctls", "", "the simulated kernel has fixed settings, so remove it"),
        refuse("devices gpus", "", NO_DEVICES),
        refuse("extra_hosts external_links", "", "add each host as a service or a network alias"),
        refuse("dns_search domainname", "", "add the full names as network aliases"),
        refuse(
            "platform",
            "linux amd64 linux/amd64 linux/x86_64 linux/amd64/v1 linux/amd64/v2",
            "use a linux/amd64 image",
        ),
        refuse("runtime", "runc crun io.containerd.runc.v2", "use an image that runs with runc"),
        refuse("group_add", "", "use `user: USER:GROUP` or the image's /etc/group"),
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
    keys("healthcheck.", "test disable interval timeout retries start_period", "start_interval");

const DEPLOY: KeySet = KeySet {
    nested: &[
        (
            "restart_policy",
            keys("deploy.restart_policy.", "condition max_attempts", "delay window"),
        ),
        ("resources", RESOURCES),
    ],
    ..keys(
        "deploy.",
        "replicas",
        "mode endpoint_mode labels rollback_config update_config placement",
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
        ("bind", keys("volumes.bind.", "create_host_path", "propagation recursive selinux")),
        ("volume", VOLUME_OPTIONS),
    ],
    ..keys("volumes.", "type source target read_only", "consistency tmpfs image")
};

const VOLUME_OPTIONS: KeySet = KeySet {
    refused: &[
        refuse("nocopy", "false", "remove `nocopy`, or bind an empty directory"),
        refuse("subpath", "", "use a separate volume"),
    ],
    ..keys("volumes.volume.", "", "labels")
};

pub(crate) const VOLUME_DEFINITION: KeySet = KeySet {
    refused: &[refuse("driver", "local", "use a local volume")],
    ..keys("volumes.", "name external driver_opts", "labels")
};

/// Compose also ignores the owner and the mode of a secret or config that is a file.
pub(crate) const SECRET: KeySet = keys("secrets.", "source target", "uid gid mode");
pub(crate) const CONFIG: KeySet = KeySet { prefix: "configs.", ..SECRET };

/// The definition of a secret or a config.
pub(crate) const FILE_DEFINITION: KeySet = KeySet {
    refused: &[refuse(
        "content environment external driver driver_opts template_driver",
        "false",
        "write the value to a file and name it with `file`",
    )],
    ..keys("", "file name", "labels")
};

impl KeySet {
    /// Records the ignored, refused and unknown keys of a mapping.
    pub fn check(&self, node: &Node, diagnostics: &mut Diagnostics) {
        if matches!(node.value, Value::Null) {
            return;
        }
        for (key, value) in diagnostics.recover(node.map().map(Some)).into_iter().flatten() {
            if contains(self.ignored, key) {
                diagnostics.ignored_keys.insert(format!("{}{key}", self.prefix));
            } else if let Some((_, keys)) = self.nested.iter().find(|(name, _)| name == key) {
                keys.check(value, diagnostics);
            } else if let Some(refusal) = self.refused.iter().find(|it| contains(it.keys, key)) {
                if !value.is_empty()
                    && !value.as_str().is_some_and(|it| contains(refusal.accepted_values, it))
                {
                    diagnostics.error(value.error(format!("not supported; {}", refusal.advice)));
                }
            } else if !contains(self.supported, key) && !key.starts_with("x-") {
                let advice = suggest(key, self.names(), "remove it or prefix it with `x-`");
                diagnostics.error(value.error(format!("unknown key; {advice}")));
            }
        }
    }

    fn names(&self) -> impl Iterator<Item = &str> {
        [self.supported, self.ignored]
            .into_iter()
            .chain(self.refused.iter().map(|refusal| refusal.keys))
            .chain(self.nested.iter().map(|(name, _)| *name))
            .flat_map(str::split_whitespace)
    }
}

fn contains(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|item| item == name)
}
