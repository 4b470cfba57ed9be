//! A channel against a broker of a few lines, on sockets: answers in any order, calls that are given up,
//! answers that make no sense, and connections that break.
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

/// Runs a test on a machine of its own; it is given the machine and an address.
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
    /// The number of the next question.
    async fn asked(&mut self) -> i32 {
        let frame = self.rx.recv().await.unwrap().expect("a question");
        request(frame.to_bytes(), &Limits::new(1 << 20, 1 << 20)).unwrap().correlation
    }

    async fn send(&mut self, frame: Chunks) {
        self.tx.send(Class("answer"), frame).await.unwrap();
    }

    /// Answers with that error, by which the asker knows it.
    async fn answer(&mut self, number: i32, error: i16) {
        let told = ApiVersionsResponse::default().with_error_code(error);
        self.send(response(0, number, &told).unwrap()).await;
    }
}

/// Asks, and says which error the answer had.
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
fn answers_find_their_questions_in_any_order() {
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
fn who_gives_up_does_not_disturb_the_others() {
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
fn with_the_connection_every_call_ends() {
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
fn an_answer_that_makes_no_sense_fails_its_call_alone() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        let first = call(&host, &channel);
        let second = call(&host, &channel);
        let numbers = [broker.asked().await, broker.asked().await];
        // A list of 2^31 - 1 apis.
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
fn the_last_channel_closes_the_connection() {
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
fn what_cannot_be_said_is_not_sent() {
    on(|host, addr| async move {
        let (channel, mut broker) = connected(&host, &addr).await;
        // Version 0 has no way to say that topics are not to be created.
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
