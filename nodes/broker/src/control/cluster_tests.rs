//! Runs the control planes of three brokers on real hosts, with controller requests made as direct
//! function calls. Checks that any broker serves requests, that a crashed controller is replaced
//! and fenced by its successor, and that a restart is recognised as a new boot. Raft uses real
//! sockets and files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use host::real::Machine;
use host::settings::Settings;
use host::{Addr, Member, Members, Mutex};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest, InitProducerIdRequest, MetadataRequest, TransactionalId,
};
use kafka_protocol::protocol::StrBytes;

use super::{
    ControlPlane, ControllerRequest, ControllerResponseFuture, ControllerTransport, MetadataImage,
};
use crate::config::Config;
use crate::place::PartitionId;
use crate::wire::{str_bytes, topic_name};

type ControlPlanesByAddr = Arc<Mutex<BTreeMap<Addr, ControlPlane>>>;

/// Calls the target broker directly instead of connecting to it.
struct InProcessTransport(ControlPlanesByAddr);

impl ControllerTransport for InProcessTransport {
    fn send(&self, to: &Addr, request: ControllerRequest, _: Duration) -> ControllerResponseFuture {
        let control = self.0.lock().get(to).cloned();
        Box::pin(async move {
            let control = control.ok_or(io::ErrorKind::ConnectionRefused)?;
            Ok(control.serve_as_controller(request).await)
        })
    }
}

/// Returns an address for one cluster, so that no other test takes a port while its broker is down.
fn unused_loopback_ip() -> Ipv4Addr {
    static NEXT: AtomicU8 = AtomicU8::new(2);
    let [_, _, high, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high, low, NEXT.fetch_add(1, Ordering::Relaxed))
}

struct TestCluster {
    dir: PathBuf,
    members: Vec<Member>,
    control_planes: ControlPlanesByAddr,
    machines: BTreeMap<u64, Machine>,
    boot_count: u64,
}

impl TestCluster {
    fn new(name: &str) -> TestCluster {
        let dir = std::env::temp_dir().join(format!("wavetank-{name}-{}", std::process::id()));
        let _ = std::fs::remove_dir_all(&dir);
        let ip = unused_loopback_ip();
        let free: Vec<_> = (0..3).map(|_| std::net::TcpListener::bind((ip, 0)).unwrap()).collect();
        let member = |(i, at): (usize, &std::net::TcpListener)| Member {
            id: i as u64 + 1,
            name: format!("n{}", i + 1),
            peer_addr: Addr(at.local_addr().unwrap().to_string()),
            client_addr: Addr(format!("n{}:7001", i + 1)),
        };
        let all = free.iter().enumerate().map(member).collect();
        TestCluster {
            dir,
            members: all,
            control_planes: ControlPlanesByAddr::default(),
            machines: BTreeMap::new(),
            boot_count: 0,
        }
    }

    /// Boots a broker up to the point where Raft is running.
    fn boot(&mut self, id: u64) {
        let member = &self.members[id as usize - 1];
        // A real host seeds its random streams from its name and process. All brokers share this
        // process, so each boot needs a unique name.
        self.boot_count += 1;
        let name = format!("{}-{}", member.name, self.boot_count);
        let machine = Machine::builder(&name, self.dir.join(&member.name)).start().unwrap();
        let mut config = Config::default();
        // On a busy machine an fsync can take a second. It must not cause a timeout or an election.
        let settings = [
            ("election_timeout", "2s..3s"),
            ("session_timeout", "6s"),
            ("heartbeat_interval", "60ms"),
            ("snapshot_every", "20"),
        ];
        settings.iter().for_each(|(key, value)| config.set(key, value).unwrap());
        let members = Members { me: id, all: self.members.clone() };
        let host = machine.host();
        let calls = InProcessTransport(self.control_planes.clone());
        self.machines.insert(id, machine);
        let start = async move {
            super::start_control_plane(&host, &config, &members, Box::new(calls)).await.unwrap()
        };
        let control = self.run_on(id, start);
        self.control_planes
            .lock()
            .insert(self.members[id as usize - 1].client_addr.clone(), control);
    }

    /// Runs `work` on the host of broker `id` and returns its result.
    fn run_on<T: Send + 'static>(
        &self,
        id: u64,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let (tx, rx) = std::sync::mpsc::channel();
        self.machines[&id].host().thread("test").spawn("test", async move {
            let _ = tx.send(work.await);
        });
        rx.recv_timeout(Duration::from_secs(30)).expect("the test task should finish within 30 s")
    }

    fn control_plane(&self, id: u64) -> ControlPlane {
        self.control_planes.lock()[&self.members[id as usize - 1].client_addr].clone()
    }

    /// Like `run_on`, but passes the broker's `ControlPlane` to `work`.
    fn with_control_plane<T: Send + 'static, F: Future<Output = T> + Send + 'static>(
        &self,
        id: u64,
        work: impl FnOnce(ControlPlane) -> F,
    ) -> T {
        self.run_on(id, work(self.control_plane(id)))
    }

    /// Waits until the metadata of broker `id` satisfies `predicate`, and returns the image.
    fn wait_for_image(
        &self,
        id: u64,
        predicate: impl Fn(&MetadataImage) -> bool + Send + Sync + 'static,
    ) -> Arc<MetadataImage> {
        self.with_control_plane(id, |control| async move {
            control.metadata().wait_for(|image| predicate(image).then_some(())).await;
            control.metadata().image()
        })
    }

    /// Creates the topic `t` with three replicas, and waits until all brokers have applied that.
    fn create_topic_on_all(&self, partitions: i32) {
        let create = |c: ControlPlane| async move { c.create_topic("t", partitions, 3).await };
        self.with_control_plane(1, create).unwrap();
        for id in 1..=3 {
            self.wait_for_image(id, |image| image.topics.contains_key("t"));
        }
    }

    fn register_broker(&self, id: u64) -> i64 {
        self.with_control_plane(id, |control| async move {
            control.register_broker(false).await;
            control.spawn_tasks(false);
            control.broker_epoch()
        })
    }

    /// Kills a broker's process without a clean shutdown.
    fn crash(&mut self, id: u64) {
        self.control_planes.lock().remove(&self.members[id as usize - 1].client_addr);
        self.machines.remove(&id).unwrap().shutdown();
    }

    fn allocate_two_producer_ids(&self, id: u64) -> [i64; 2] {
        self.with_control_plane(id, |control| async move {
            [control.allocate_producer_id().await, control.allocate_producer_id().await]
        })
    }

    /// Returns the Metadata response of broker `id` for the topic `name`.
    fn topic_metadata(&self, id: u64, name: &str, auto_create: bool) -> MetadataResponseTopic {
        let name = topic_name(name);
        let topic = MetadataRequestTopic::default().with_name(Some(name));
        let request = MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(auto_create);
        let response = self.with_control_plane(id, |control| async move {
            control.handle_metadata(request, 9).await
        });
        assert!(response.brokers.iter().any(|b| b.node_id.0 == id as i32 && b.port == 7001));
        response.topics.into_iter().next().unwrap()
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.control_planes.lock().clear();
        self.machines.clear();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn boot_three_brokers(name: &str) -> TestCluster {
    let mut cluster = TestCluster::new(name);
    (1..=3).for_each(|id| cluster.boot(id));
    (1..=3).for_each(|id| assert!(cluster.register_broker(id) > 0));
    cluster
}

#[test]
fn any_broker_serves_controller_requests() {
    let cluster = boot_three_brokers("control");
    let exists = ResponseError::TopicAlreadyExists.code();
    for id in 1..=3 {
        let created =
            cluster.with_control_plane(id, |c| async move { c.create_topic("t", 3, 3).await });
        assert_eq!(created, if id == 1 { Ok(()) } else { Err(exists) });
        // Brokers other than the one that served the request may apply the entry later.
        cluster.wait_for_image(id, |image| image.topics.contains_key("t"));
        let response = cluster.topic_metadata(id, "t", false);
        assert_eq!((response.error_code, response.partitions.len()), (0, 3));
    }
    assert_eq!(cluster.topic_metadata(2, "x", false).error_code, 3, "UNKNOWN_TOPIC_OR_PARTITION");
    assert_eq!(cluster.topic_metadata(2, "x/y", true).error_code, 17, "INVALID_TOPIC_EXCEPTION");
    let created = cluster.topic_metadata(3, "x", true);
    assert_eq!((created.error_code, created.partitions.len()), (0, 3));
    assert!(created.partitions.iter().all(|p| p.leader_id.0 > 0 && p.replica_nodes.len() == 3));

    let topic = |name: &str, partitions, replication_factor| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(replication_factor)
    };
    let cleanup_policy = |policy: &'static str| {
        let config = CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str("cleanup.policy"))
            .with_value(Some(StrBytes::from_static_str(policy)));
        vec![config]
    };
    let request = CreateTopicsRequest::default().with_timeout_ms(5000).with_topics(vec![
        topic("y", -1, -1),
        topic("y", 1, 1).with_configs(cleanup_policy("compact")),
        topic("z", 1001, 1),
        topic("z", 1, 4),
        topic("z", 1, 0),
        topic("z", 1, 1).with_configs(cleanup_policy("compact")),
        topic("w", 1, 1).with_configs(cleanup_policy("delete")),
    ]);
    for id in 1..=3 {
        let request = request.clone();
        let response =
            cluster.with_control_plane(id, |c| async move { c.create_topics(request).await });
        let codes: Vec<i16> = response.topics.iter().map(|topic| topic.error_code).collect();
        let first = if id == 1 { 0 } else { exists };
        assert_eq!(codes, [first, exists, 37, 38, 38, 40, first]);
        let visible =
            cluster.control_plane(id).metadata().image_for_clients().topics.contains_key("y");
        assert!(visible || id > 1, "a new topic is visible on the broker that served the request");
    }

    let mut ids: Vec<i64> = (1..=3).flat_map(|id| cluster.allocate_two_producer_ids(id)).collect();
    ids.sort_unstable();
    ids.dedup();
    assert_eq!(ids.len(), 6, "{ids:?}");
    let transactional = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(StrBytes::from_static_str("x"))));
    let response =
        cluster.with_control_plane(1, |c| async move { c.init_producer_id(transactional).await });
    assert_eq!((response.error_code, response.producer_id.0), (35, -1));
}

#[test]
fn topic_changes_through_any_broker_reach_all_brokers() {
    let cluster = boot_three_brokers("admin");
    for id in 1..=3 {
        cluster.create_topic_on_all(2);
        let response = cluster.with_control_plane(id, |c| async move {
            let grown =
                c.create_partitions(create_partitions_request("t", 5)).await.results.remove(0);
            let shrunk =
                c.create_partitions(create_partitions_request("t", 4)).await.results.remove(0);
            let valid =
                c.incremental_alter_configs(set_config_request("t", "retention.ms", "5000")).await;
            let invalid =
                c.incremental_alter_configs(set_config_request("t", "retention.ms", "soon")).await;
            let retention_ms = c.metadata().image().topics["t"]
                .settings
                .effective_value("retention.ms", &c.config);
            assert_eq!(retention_ms, 5000);
            let deleted = c.delete_topics(delete_topic_request("t")).await.responses.remove(0);
            assert!(
                c.metadata().image().topics.is_empty(),
                "a deleted topic is gone on the broker that served the request"
            );
            let again = c.delete_topics(delete_topic_request("t")).await.responses.remove(0);
            let configured = [valid, invalid].map(|response| response.responses[0].error_code);
            [grown.error_code, shrunk.error_code, deleted.error_code, again.error_code]
                .into_iter()
                .chain(configured)
                .collect::<Vec<_>>()
        });
        assert_eq!(response, [0, 37, 0, 3, 0, 40], "n{id}");
        // Each deletion raises the initial leader epoch.
        let deletions = id as i32;
        for other in 1..=3 {
            let image = cluster.wait_for_image(other, move |image| {
                image.topics.is_empty() && image.initial_leader_epoch >= deletions
            });
            assert_eq!(image.total_partition_count(), 0);
        }
    }
}

#[test]
fn lagging_broker_deletes_a_topic_that_it_has_not_seen() {
    let cluster = boot_three_brokers("lagging");
    let controller_id = cluster.control_plane(1).controller_id() as u64;
    let lagging_id = controller_id % 3 + 1;
    let has_deleted = |control: &ControlPlane| control.metadata().image().initial_leader_epoch > 0;

    // Block the apply thread until the controller has deleted the topic.
    let controller = cluster.control_plane(controller_id);
    let (blocked, is_blocked) = std::sync::mpsc::channel();
    let apply_thread = Config::default().raft.apply_thread.0;
    cluster.machines[&lagging_id].host().thread(apply_thread).spawn("block", async move {
        blocked.send(()).unwrap();
        for _ in (0..1000).take_while(|_| !has_deleted(&controller)) {
            std::thread::sleep(Duration::from_millis(10));
        }
    });
    is_blocked.recv().unwrap();

    let create = |c: ControlPlane| async move { c.create_topic("t", 1, 1).await };
    cluster.with_control_plane(controller_id, create).unwrap();
    assert!(cluster.control_plane(lagging_id).metadata().image().topics.is_empty());
    let (code, is_applied) = cluster.with_control_plane(lagging_id, move |c| async move {
        let response = c.delete_topics(delete_topic_request("t")).await;
        (response.responses[0].error_code, has_deleted(&c))
    });
    assert_eq!((code, is_applied), (0, true));
}

fn create_partitions_request(name: &str, count: i32) -> CreatePartitionsRequest {
    let topic = CreatePartitionsTopic::default().with_name(topic_name(name)).with_count(count);
    let topic = topic.with_assignments(None);
    CreatePartitionsRequest::default().with_topics(vec![topic]).with_timeout_ms(9000)
}

fn delete_topic_request(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default().with_topic_names(vec![topic_name(name)]).with_timeout_ms(9000)
}

fn set_config_request(topic: &str, name: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let config =
        AlterableConfig::default().with_name(str_bytes(name)).with_value(Some(str_bytes(value)));
    let of = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(str_bytes(topic))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequest::default().with_resources(vec![of])
}

#[test]
fn alter_partition_is_applied_once_and_reaches_all_brokers() {
    let cluster = boot_three_brokers("wishes");
    cluster.create_topic_on_all(3);
    for id in 1..=3 {
        let partition_id = PartitionId::new("t", id - 1);
        let image = cluster.control_plane(1).metadata().image();
        let state = image.partition("t", id - 1).unwrap().clone();
        let leader = state.leader as u64;
        let shrunk = cluster.with_control_plane(leader, |c| async move {
            let old = (state.leader_epoch, state.partition_epoch);
            let done = c.request_isr_change(&partition_id, old.0, old.1, &[state.leader]).await;
            let stale = c.request_isr_change(&partition_id, old.0, old.1, &state.replicas).await;
            assert_eq!(stale.unwrap_err().0, ResponseError::InvalidUpdateVersion.code());
            let other =
                c.request_isr_change(&partition_id, old.0 + 1, old.1, &state.replicas).await;
            assert_eq!(other.unwrap_err().0, ResponseError::FencedLeaderEpoch.code());
            let end = 70 + i64::from(partition_id.partition);
            let ends = [(partition_id.clone(), end), (partition_id, end - 9)];
            assert_eq!(c.persist_watermarks(&ends).await.unwrap(), [old.0; 2]);
            done.unwrap()
        });
        assert_eq!(shrunk, (vec![leader as i32], 1));
    }
    // The next request waits for its own log entry, so all earlier entries are in the log by then.
    cluster.with_control_plane(1, |c| async move { c.create_topic("last", 1, 1).await }).unwrap();
    for id in 1..=3 {
        let image = cluster.wait_for_image(id, |image| image.topics.contains_key("last"));
        let watermarks: Vec<i64> =
            image.topics["t"].partitions.iter().map(|p| p.high_watermark).collect();
        assert_eq!(watermarks, [70, 71, 72]);
    }
}

#[test]
fn crashed_controller_is_fenced_by_successor_and_rejoins_with_new_epoch() {
    let mut cluster = boot_three_brokers("controller");
    cluster.create_topic_on_all(3);
    let mut ids: BTreeSet<i64> =
        (1..=3).flat_map(|id| cluster.allocate_two_producer_ids(id)).collect();
    let dead = cluster.control_plane(1).controller_id();
    assert!((1..=3).contains(&dead));
    let old = cluster.control_plane(dead as u64).broker_epoch();
    cluster.crash(dead as u64);
    for id in (1..=3).filter(|id| *id != dead as u64) {
        let image = cluster.wait_for_image(id, move |image| !image.is_alive(dead));
        for state in &image.topics["t"].partitions {
            assert!(state.leader > 0 && state.leader != dead, "{state:?}");
            assert!(!state.isr.contains(&dead) && state.isr.len() == 2, "{state:?}");
        }
        let response = cluster.topic_metadata(id, "t", false);
        assert!(response.partitions.iter().all(|p| p.offline_replicas == [BrokerId(dead)]));
        ids.extend(cluster.allocate_two_producer_ids(id));
    }
    cluster.boot(dead as u64);
    assert!(cluster.register_broker(dead as u64) > old);
    assert!(cluster.control_plane(dead as u64).metadata().image().is_alive(dead));
    ids.extend(cluster.allocate_two_producer_ids(dead as u64));
    assert_eq!(ids.len(), 12, "{ids:?}");

    // A broker that requests shutdown is fenced immediately and stays fenced, even though it is
    // still running.
    let leaving = if dead == 1 { 2 } else { 1 };
    cluster.with_control_plane(leaving, |c| async move { c.request_controlled_shutdown().await });
    cluster.with_control_plane(dead as u64, |c| async move {
        let gone = leaving as i32;
        c.metadata().wait_for(|image| (!image.is_alive(gone)).then_some(())).await;
        c.host.clock().sleep(Duration::from_millis(300)).await;
        assert!(!c.metadata().image().is_alive(gone));
    });
}
