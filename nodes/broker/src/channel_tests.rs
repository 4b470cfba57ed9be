//! Tests a channel against a mock broker over real sockets: out-of-order responses, cancelled
//! calls, malformed responses and broken connections.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use host::real::Machine;
use host::{Chunks, Listener};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, ProduceResponse,
};

use super::*;
use crate::batch::SizeLimits;
use crate::wire::{ZeroCopyProduceRequest, encode_response, parse_request};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `test` on a new real host, passing it the host and a free address.
fn run_on_real_host<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Host, Addr) -> F) {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = Addr(free.local_addr().unwrap().to_string());
    drop(free);
    let machine = Machine::diskless("channel").start().unwrap();
    let (done_tx, done) = std::sync::mpsc::channel();
    let work = test(machine.host(), addr);
    machine.host().thread("test").spawn("test", async move {
        work.await;
        let _ = done_tx.send(());
    });
    let done = done.recv_timeout(Duration::from_secs(30));
    assert!(done.is_ok() && machine.panics().is_empty(), "{:?}", machine.panics());
}

/// The broker's end of a connection.
struct FakeBroker {
    tx: Sender,
    rx: Receiver,
}

async fn connect_to_fake_broker(host: &Host, addr: &Addr) -> (BrokerChannel, FakeBroker) {
    let listener: Listener = host.net().listen(addr).await.unwrap();
    let thread = host.thread("client");
    let dial = BrokerChannel::connect(host, &thread, addr, "test", SECOND);
    let channel = dial.await.unwrap();
    let (tx, rx) = listener.accept().await.unwrap().split();
    (channel, FakeBroker { tx, rx })
}

impl FakeBroker {
    /// Reads the next request and returns its correlation id.
    async fn recv_correlation_id(&mut self) -> i32 {
        let frame = self.rx.recv().await.unwrap().expect("a request");
        parse_request(frame.to_bytes(), &SizeLimits::new(1 << 20, 1 << 20)).unwrap().correlation_id
    }

    async fn send(&mut self, frame: Chunks) {
        self.tx.send(IoClass("answer"), frame).await.unwrap();
    }

    /// Responds with the error code `error`, which tests use to identify the response.
    async fn respond(&mut self, correlation_id: i32, error: i16) {
        let body = ApiVersionsResponse::default().with_error_code(error);
        self.send(encode_response(0, correlation_id, &body).unwrap()).await;
    }
}

/// Starts a call. The receiver yields the response's error code.
fn spawn_call(host: &Host, channel: &BrokerChannel) -> oneshot::Receiver<io::Result<i16>> {
    let (tx, rx) = oneshot::channel();
    let channel = channel.clone();
    host.thread("client").spawn("call", async move {
        let answer = channel.call(0, &ApiVersionsRequest::default()).await;
        drop(channel);
        let _ = tx.send(answer.map(|answer| answer.error_code));
    });
    rx
}

#[test]
fn responses_match_requests_in_any_order() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        let mut calls = Vec::new();
        let mut correlation_ids = Vec::new();
        for _ in 0..5 {
            calls.push(spawn_call(&host, &channel));
            correlation_ids.push(broker.recv_correlation_id().await);
        }
        assert_eq!(channel.pending_call_count(), 5);
        for (i, correlation_id) in correlation_ids.into_iter().enumerate().rev() {
            broker.respond(correlation_id, i as i16).await;
        }
        for (i, result) in calls.into_iter().enumerate() {
            assert_eq!(result.await.unwrap().unwrap(), i as i16);
        }
        assert_eq!(channel.pending_call_count(), 0);
    });
}

#[test]
fn cancelled_call_does_not_affect_other_calls() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        let body = ApiVersionsRequest::default();
        let timeout = Duration::from_millis(20);
        let nothing = host.clock().timeout(timeout, channel.call(0, &body)).await;
        assert!(nothing.is_none());
        assert_eq!(channel.pending_call_count(), 0);
        let late = broker.recv_correlation_id().await;
        let result = spawn_call(&host, &channel);
        let correlation_id = broker.recv_correlation_id().await;
        broker.respond(late, 1).await;
        broker.respond(correlation_id, 2).await;
        assert_eq!(result.await.unwrap().unwrap(), 2);
        assert!(!channel.is_closed());
    });
}

#[test]
fn broken_connection_fails_all_calls() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        let calls = [spawn_call(&host, &channel), spawn_call(&host, &channel)];
        broker.recv_correlation_id().await;
        drop(broker);
        for result in calls {
            assert!(result.await.unwrap().is_err());
        }
        assert!(channel.is_closed());
        let again = channel.call(0, &ApiVersionsRequest::default()).await;
        assert_eq!(again.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    });
}

#[test]
fn malformed_response_fails_only_its_call() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        let first = spawn_call(&host, &channel);
        let second = spawn_call(&host, &channel);
        let correlation_ids =
            [broker.recv_correlation_id().await, broker.recv_correlation_id().await];
        // Declares an array of 2^31 - 1 APIs.
        let mut malformed = correlation_ids[0].to_be_bytes().to_vec();
        malformed.extend_from_slice(&[0, 0, 0x7f, 0xff, 0xff, 0xff]);
        broker.send(malformed.into()).await;
        broker.respond(correlation_ids[1], 3).await;
        assert_eq!(first.await.unwrap().unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(second.await.unwrap().unwrap(), 3);
        broker.send(vec![1, 2, 3].into()).await;
        assert!(spawn_call(&host, &channel).await.unwrap().is_err());
        assert!(channel.is_closed());
    });
}

#[test]
fn dropping_last_clone_closes_connection() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        let other = channel.clone();
        channel.send_one_way(3, &ZeroCopyProduceRequest::default()).await.unwrap();
        assert_eq!(channel.pending_call_count(), 0);
        drop(channel);
        let result = spawn_call(&host, &other);
        assert_eq!(broker.recv_correlation_id().await, 0);
        let correlation_id = broker.recv_correlation_id().await;
        broker.respond(correlation_id, 4).await;
        assert_eq!(result.await.unwrap().unwrap(), 4);
        drop(other);
        assert!(matches!(broker.rx.recv().await, Ok(None) | Err(_)));
    });
}

#[test]
fn unencodable_request_is_not_sent() {
    run_on_real_host(|host, addr| async move {
        let (channel, mut broker) = connect_to_fake_broker(&host, &addr).await;
        // Version 0 has no field to disable topic auto-creation.
        let metadata_request = MetadataRequest::default().with_allow_auto_topic_creation(false);
        let error = channel.call(0, &metadata_request).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        assert_eq!(channel.pending_call_count(), 0);
        let produce_response = ProduceResponse::default();
        assert!(encode_response(12, 0, &produce_response).is_ok());
        assert!(encode_response(99, 0, &produce_response).is_err());
        let next_call = spawn_call(&host, &channel);
        let correlation_id = broker.recv_correlation_id().await;
        broker.respond(correlation_id, 5).await;
        assert_eq!(next_call.await.unwrap().unwrap(), 5);
    });
}
