//! Tests a channel against a mock broker over real sockets: out-of-order responses, cancelled
//! calls, malformed responses and broken connections.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

use host::real::Machine;
use host::{Chunks, Listener};
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, MetadataRequest, ProduceResponse,
};

use super::*;
use crate::batch::Limits;
use crate::wire::{Produced, request, response};

const SECOND: Duration = Duration::from_secs(1);

/// Runs `test` on a new real host, passing it the host and a free address.
fn on<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Host, Addr) -> F) {
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = Addr(free.local_addr().unwrap().to_string());
    drop(free);
    let machine = Machine::diskless("channel").start().unwrap();
    let (tell, over) = std::sync::mpsc::channel();
    let work = test(machine.host(), addr);
    machine.host().thread("test").spawn("test", async move {
        work.await;
        let _ = tell.send(());
    });
    let over = over.recv_timeout(Duration::from_secs(30));
    assert!(over.is_ok() && machine.panics().is_empty(), "{:?}", machine.panics());
}

/// The broker's end of a connection.
struct Broker {
    tx: Sender,
    rx: Receiver,
}

async fn connected(host: &Host, addr: &Addr) -> (Channel, Broker) {
    let listener: Listener = host.net().listen(addr).await.unwrap();
    let thread = host.thread("client");
    let dial = Channel::dial(host, &thread, addr, "test", SECOND);
    let channel = dial.await.unwrap();
    let (tx, rx) = listener.accept().await.unwrap().split();
    (channel, Broker { tx, rx })
}

impl Broker {
    /// Reads the next request and returns its correlation id.
    async fn asked(&mut self) -> i32 {
        let frame = self.rx.recv().await.unwrap().expect("a request");
        request(frame.to_bytes(), &Limits::new(1 << 20, 1 << 20)).unwrap().correlation
    }

    async fn send(&mut self, frame: Chunks) {
        self.tx.send(Class("answer"), frame).await.unwrap();
    }

    /// Responds with the error code `error`, which tests use to identify the response.
    async fn answer(&mut self, number: i32, error: i16) {
        let told = ApiVersionsResponse::default().with_error_code(error);
        self.send(response(0, number, &told).unwrap()).await;
    }
}

/// Starts a call. The receiver yields the response's error code.
fn call(host: &Host, channel: &Channel) -> oneshot::Receiver<io::Result<i16>> {
    let (tell, told) = oneshot::channel();
    let channel = channel.clone();
    host.thread("client").spawn("call", async move {
        let answer = channel.call(0, &ApiVersionsRequest::default()).await;
        drop(channel);
        let _ = tell.send(answer.map(|answer| answer.error_code));
    });
    told
}

#[test]
fn responses_match_requests_in_any_order() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let mut calls = Vec::new();
        let mut numbers = Vec::new();
        for _ in 0..5 {
            calls.push(call(&host, &channel));
            numbers.push(broker.asked().await);
        }
        assert_eq!(channel.waiting(), 5);
        for (i, number) in numbers.into_iter().enumerate().rev() {
            broker.answer(number, i as i16).await;
        }
        for (i, told) in calls.into_iter().enumerate() {
            assert_eq!(told.await.unwrap().unwrap(), i as i16);
        }
        assert_eq!(channel.waiting(), 0);
    });
}

#[test]
fn cancelled_call_does_not_affect_other_calls() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let asked = ApiVersionsRequest::default();
        let patience = Duration::from_millis(20);
        let nothing = host.clock().within(patience, channel.call(0, &asked)).await;
        assert!(nothing.is_none());
        assert_eq!(channel.waiting(), 0);
        let late = broker.asked().await;
        let told = call(&host, &channel);
        let number = broker.asked().await;
        broker.answer(late, 1).await;
        broker.answer(number, 2).await;
        assert_eq!(told.await.unwrap().unwrap(), 2);
        assert!(!channel.closed());
    });
}

#[test]
fn broken_connection_fails_all_calls() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let calls = [call(&host, &channel), call(&host, &channel)];
        broker.asked().await;
        drop(broker);
        for told in calls {
            assert!(told.await.unwrap().is_err());
        }
        assert!(channel.closed());
        let again = channel.call(0, &ApiVersionsRequest::default()).await;
        assert_eq!(again.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    });
}

#[test]
fn malformed_response_fails_only_its_call() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let first = call(&host, &channel);
        let second = call(&host, &channel);
        let numbers = [broker.asked().await, broker.asked().await];
        // Declares an array of 2^31 - 1 APIs.
        let mut lie = numbers[0].to_be_bytes().to_vec();
        lie.extend_from_slice(&[0, 0, 0x7f, 0xff, 0xff, 0xff]);
        broker.send(lie.into()).await;
        broker.answer(numbers[1], 3).await;
        assert_eq!(first.await.unwrap().unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(second.await.unwrap().unwrap(), 3);
        broker.send(vec![1, 2, 3].into()).await;
        assert!(call(&host, &channel).await.unwrap().is_err());
        assert!(channel.closed());
    });
}

#[test]
fn dropping_last_clone_closes_connection() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let other = channel.clone();
        channel.tell(3, &Produced::default()).await.unwrap();
        assert_eq!(channel.waiting(), 0);
        drop(channel);
        let told = call(&host, &other);
        assert_eq!(broker.asked().await, 0);
        let number = broker.asked().await;
        broker.answer(number, 4).await;
        assert_eq!(told.await.unwrap().unwrap(), 4);
        drop(other);
        assert!(matches!(broker.rx.recv().await, Ok(None) | Err(_)));
    });
}

#[test]
fn unencodable_request_is_not_sent() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        // Version 0 has no field to disable topic auto-creation.
        let asked = MetadataRequest::default().with_allow_auto_topic_creation(false);
        let refused = channel.call(0, &asked).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::InvalidInput);
        assert_eq!(channel.waiting(), 0);
        let told = ProduceResponse::default();
        assert!(response(12, 0, &told).is_ok());
        assert!(response(99, 0, &told).is_err());
        let still = call(&host, &channel);
        let number = broker.asked().await;
        broker.answer(number, 5).await;
        assert_eq!(still.await.unwrap().unwrap(), 5);
    });
}
