//! tonic and tokio-util on simulated sockets.

use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use tokio::glue::{Connector, incoming};
use tokio::net::{TcpListener, TcpStream};
use tokio::sim::{Result, Sim};
use tokio_util::bytes::Bytes;
use tokio_util::codec::{Framed, LengthDelimitedCodec};
use tonic::transport::{Endpoint, Server};
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

async fn health_server() -> Result {
    let (_reporter, service) = tonic_health::server::health_reporter();
    let check_addresses = |request: Request<()>| {
        assert_eq!(request.local_addr().unwrap().to_string(), "10.0.0.1:50051");
        assert_eq!(request.remote_addr().unwrap().ip().to_string(), "10.1.0.1");
        Ok(request)
    };
    let service = tonic::service::interceptor::InterceptedService::new(service, check_addresses);
    let listener = TcpListener::bind("0.0.0.0:50051").await?;
    Ok(Server::builder().serve_with_incoming(service, incoming(listener)).await?)
}

#[test]
fn tonic_channel_reconnects_after_a_restart() {
    let sim = Sim::new().host("server", |_| health_server());
    sim.script(|cluster| async move {
        let endpoint = Endpoint::from_static("http://server:50051");
        let mut client = HealthClient::new(endpoint.connect_with_connector(Connector).await?);
        let mut check = async || client.check(HealthCheckRequest::default()).await;
        assert_eq!(check().await?.get_ref().status(), ServingStatus::Serving);

        cluster.crash("server");
        // Until the channel sees that its connection is closed, a call fails with another code.
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(check().await.unwrap_err().code(), Code::Unavailable);

        cluster.restart("server").await;
        assert_eq!(check().await?.get_ref().status(), ServingStatus::Serving);
        Ok(())
    })
    .run();
}

async fn reversing_server() -> Result {
    let listener = TcpListener::bind("0.0.0.0:7000").await?;
    loop {
        let mut frames = Framed::new(listener.accept().await?.0, LengthDelimitedCodec::new());
        while let Some(mut frame) = frames.next().await.transpose()? {
            frame.reverse();
            frames.send(frame.freeze()).await?;
        }
    }
}

#[test]
fn codec_keeps_the_boundaries_of_frames() {
    let sim = Sim::new().host("server", |_| reversing_server());
    sim.script(|_| async {
        let stream = TcpStream::connect("server:7000").await?;
        let mut frames = Framed::new(stream, LengthDelimitedCodec::new());
        // The small frames share a write, and the large one takes several reads.
        let sent = [0, 1, 100, 300_000].map(|len| (0..len).map(|i| i as u8).collect::<Bytes>());
        for frame in &sent {
            frames.feed(frame.clone()).await?;
        }
        SinkExt::<Bytes>::close(&mut frames).await?;
        for frame in &sent {
            let reply = frames.next().await.ok_or("a reply is missing")??;
            assert!(reply.iter().eq(frame.iter().rev()), "wrong reply to {} bytes", frame.len());
        }
        assert!(frames.next().await.is_none());
        Ok(())
    })
    .run();
}
