//! One run of a script: its connections, its random choices, and the comparison of responses with
//! what is expected. Requests are sent once, and every wait has a timeout.

use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use host::{CancelOnDrop, Host, Members, Mono, Mutex, Rng};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::OffsetFetchRequest;
use kafka_protocol::protocol::Request;
use tokio::sync::oneshot;

use crate::api::{KafkaApi, find_api};
use crate::channel::BrokerChannel;
use crate::client::Cluster;
use crate::client::group_probe::describe_wrong_code;

/// What the scripts assume about the brokers.
#[derive(Clone, Copy, Debug)]
pub struct ProbeSettings {
    /// How late a response may be. All timeouts in the scripts are multiples of it.
    pub tolerance: Duration,
    /// The brokers' `group_initial_delay`.
    pub group_initial_delay: Duration,
    /// The brokers' `offsets_retention`.
    pub offsets_retention: Duration,
    /// The brokers' `max_producers`.
    pub max_producers: u64,
}

/// A description of how a response broke a rule.
pub(super) struct Mismatch(pub(super) String);
pub(super) type Outcome<T = ()> = Result<T, Mismatch>;

/// The error that a response must have, if any.
pub(super) type Expected = Option<ResponseError>;
pub(super) const SUCCESS: Expected = None;

pub(super) fn code_of(expected: Expected) -> i16 {
    expected.map_or(0, |error| error.code())
}

fn api_of<R: Request>() -> &'static KafkaApi {
    find_api(R::KEY).expect("scripts use only implemented APIs")
}

/// The state of one run of a script. Clones share it.
#[derive(Clone)]
pub(super) struct Conversation(Arc<ConversationShared>);

struct ConversationShared {
    cluster: Cluster,
    brokers: Members,
    settings: ProbeSettings,
    subject: String,
    rng: Mutex<Rng>,
    rule: Mutex<&'static str>,
    /// The API and version of the response that is being compared.
    last_call: Mutex<Option<(&'static KafkaApi, i16)>>,
}

impl Conversation {
    pub(super) fn new(
        cluster: &Cluster,
        brokers: &Members,
        settings: ProbeSettings,
        step: u64,
    ) -> Self {
        let host = cluster.client_host();
        Conversation(Arc::new(ConversationShared {
            cluster: cluster.clone(),
            brokers: brokers.clone(),
            settings,
            subject: format!("probe-{}-{step}", host.name()),
            rng: Mutex::new(host.rng("probe_script", step)),
            rule: Mutex::new("valid requests succeed"),
            last_call: Mutex::new(None),
        }))
    }

    pub(super) fn host(&self) -> &Host {
        self.0.cluster.client_host()
    }

    pub(super) fn settings(&self) -> ProbeSettings {
        self.0.settings
    }

    /// A name for a group or topic that no other run uses.
    pub(super) fn subject(&self) -> &str {
        &self.0.subject
    }

    pub(super) fn now(&self) -> Mono {
        self.host().now()
    }

    pub(super) fn tolerance(&self) -> Duration {
        self.0.settings.tolerance
    }

    /// A timeout that a script lets expire.
    pub(super) fn short_timeout(&self) -> Duration {
        self.tolerance() * 3
    }

    /// A timeout that outlasts every script.
    pub(super) fn long_timeout(&self) -> Duration {
        self.tolerance() * 900
    }

    /// A broker waits up to 1 s for an unknown topic to appear in its metadata.
    fn response_timeout(&self) -> Duration {
        self.tolerance() * 6 + Duration::from_secs(1)
    }

    pub(super) async fn sleep(&self, span: Duration) {
        self.host().clock().sleep(span).await;
    }

    /// Waits until the brokers have received the requests in flight, on whichever connection.
    pub(super) async fn let_requests_arrive(&self) {
        self.sleep(self.tolerance() / 4).await;
    }

    /// Samples a number below `limit`.
    pub(super) fn below(&self, limit: usize) -> usize {
        self.0.rng.lock().below(limit as u64) as usize
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    pub(super) fn coin_flip(&self) -> bool {
        self.below(2) == 0
    }

    /// Samples a served version of an API that is at least `min_version`.
    pub(super) fn version<R: Request>(&self, min_version: i16) -> i16 {
        let (oldest, newest) = api_of::<R>().served_versions;
        self.0.rng.lock().between(oldest.max(min_version) as u64, newest as u64) as i16
    }

    /// Samples a version of OffsetFetch from before it took a batch of groups.
    pub(super) fn single_group_fetch_version(&self) -> i16 {
        self.version::<OffsetFetchRequest>(0).min(7)
    }

    /// Returns the ids of all brokers, starting with a random one.
    pub(super) fn broker_ids(&self) -> Vec<i32> {
        let mut ids: Vec<i32> = self.0.brokers.all.iter().map(|it| it.id as i32).collect();
        ids.rotate_left(self.below(self.0.brokers.all.len()));
        ids
    }

    pub(super) async fn connect(&self, broker_id: i32) -> Outcome<Connection> {
        let unreachable = || self.unreachable(format_args!("broker {broker_id}"));
        let addr = &self.0.brokers.get(broker_id as u64).ok_or_else(unreachable)?.client_addr;
        let host = self.host();
        let thread = self.0.cluster.thread();
        let channel =
            BrokerChannel::connect(host, thread, addr, host.name(), self.tolerance()).await;
        Ok(Connection {
            talk: self.clone(),
            broker_id,
            channel: channel.map_err(|_| unreachable())?,
        })
    }

    pub(super) async fn connect_to_coordinator(&self, group: &str) -> Outcome<Connection> {
        // The lookup reuses connections, each of which an earlier fault may have broken unnoticed.
        for _ in 0..=self.0.brokers.all.len() {
            let addr = self.0.cluster.find_coordinator(group).await;
            let mut brokers = self.0.brokers.all.iter();
            if let Some(broker) = brokers.find(|it| Some(&it.client_addr) == addr.as_ref()) {
                return self.connect(broker.id as i32).await;
            }
        }
        Err(self.unreachable("the group coordinator"))
    }

    fn unreachable(&self, peer: impl Display) -> Mismatch {
        Mismatch(format!("{peer} is unreachable for {}", self.subject()))
    }

    /// States the rule that the following steps test. A mismatch quotes it.
    pub(super) fn rule(&self, rule: &'static str) {
        *self.0.rule.lock() = rule;
    }

    /// Describes a `problem` with the last response.
    pub(super) fn mismatch(&self, problem: impl Display) -> Mismatch {
        let call =
            self.0.last_call.lock().map(|(api, version)| format!("{:?} v{version}", api.key));
        let rule = *self.0.rule.lock();
        Mismatch(format!(
            "{rule}, but {} for {} {problem}",
            call.unwrap_or_default(),
            self.subject()
        ))
    }

    pub(super) fn expect_eq<T: PartialEq + Debug>(
        &self,
        field: &str,
        found: T,
        expected: T,
    ) -> Outcome {
        if found == expected {
            return Ok(());
        }
        Err(self.mismatch(format_args!("returned the {field} {found:?} instead of {expected:?}")))
    }

    pub(super) fn expect_code(&self, code: i16, expected: Expected) -> Outcome {
        if code == code_of(expected) {
            return Ok(());
        }
        Err(self.mismatch(describe_wrong_code(code, code_of(expected))))
    }

    /// Returns the result in a response to a request with one item.
    pub(super) fn only<T>(&self, mut results: Vec<T>) -> Outcome<T> {
        self.expect_eq("result count", results.len(), 1)?;
        Ok(results.remove(0))
    }

    /// Requires that `due` has passed from `since` until now, and at most the tolerance more.
    pub(super) fn expect_elapsed(&self, since: Mono, due: Duration) -> Outcome {
        let elapsed = self.now().since(since);
        // The broker may have started its timer one network delay before `since`.
        let earliest = due.saturating_sub(self.tolerance() / 8);
        if (earliest..=due + self.tolerance()).contains(&elapsed) {
            return Ok(());
        }
        Err(self.mismatch(format_args!("showed that after {elapsed:.0?} instead of {due:.0?}")))
    }

    async fn receive<T>(
        &self,
        api: &'static KafkaApi,
        version: i16,
        response: impl Future<Output = std::io::Result<T>>,
    ) -> Outcome<T> {
        let timeout = self.response_timeout();
        let response = self.host().clock().timeout(timeout, response).await;
        *self.0.last_call.lock() = Some((api, version));
        match response {
            Some(response) => response.map_err(|why| self.mismatch(format_args!("failed: {why}"))),
            None => Err(self.mismatch(format_args!("got no response within {timeout:?}"))),
        }
    }
}

/// A connection to one broker, which responds to its requests in order.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) talk: Conversation,
    pub(super) broker_id: i32,
    pub(super) channel: BrokerChannel,
}

impl Connection {
    /// Opens another connection to the same broker.
    pub(super) async fn another(&self) -> Outcome<Connection> {
        self.talk.connect(self.broker_id).await
    }

    /// Sends `request` in a random version, and waits for the response.
    pub(super) async fn call<R: Request>(&self, request: &R) -> Outcome<R::Response> {
        self.call_in(self.talk.version::<R>(0), request).await
    }

    pub(super) async fn call_in<R: Request>(
        &self,
        version: i16,
        request: &R,
    ) -> Outcome<R::Response> {
        self.talk.receive(api_of::<R>(), version, self.channel.call(version, request)).await
    }

    /// Sends a request that the broker may hold back while the script continues.
    pub(super) fn start<R>(&self, version: i16, request: R) -> PendingCall<R>
    where
        R: Request<Response: Send> + Send + Sync + 'static,
    {
        let (sender, response) = oneshot::channel();
        let channel = self.channel.clone();
        let task = self.talk.0.cluster.thread().spawn("probe_call", async move {
            let _ = sender.send(channel.call(version, &request).await);
        });
        PendingCall { talk: self.talk.clone(), version, response, _task: CancelOnDrop(vec![task]) }
    }
}

/// A request whose response the script has not read yet.
pub(super) struct PendingCall<R: Request> {
    talk: Conversation,
    pub(super) version: i16,
    response: oneshot::Receiver<std::io::Result<R::Response>>,
    _task: CancelOnDrop,
}

impl<R: Request> PendingCall<R> {
    pub(super) async fn response(mut self) -> Outcome<R::Response> {
        let response = async { (&mut self.response).await.map_err(std::io::Error::other)? };
        self.talk.receive(api_of::<R>(), self.version, response).await
    }
}
