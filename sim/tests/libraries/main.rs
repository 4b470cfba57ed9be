//! Popular crates on the real tokio, with their own sockets, under the default faults.

#[cfg(madsim)]
mod statics;

use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use wavetank_tokio::sim::{Result, Sim};

/// In one process, a library cannot look up a name.
const SERVER: &str = if cfg!(madsim) { "10.0.0.1:7000" } else { "n1:7000" };
const TIMEOUT: Duration = Duration::from_secs(1);

fn run<S, C>(server: fn() -> S, client: fn() -> C)
where
    S: Future<Output = Result> + 'static,
    C: Future<Output = Result> + 'static,
{
    let client = move |_| async move { timeout(TIMEOUT, client()).await? };
    Sim::new().hosts(1, move |_| server()).client(client).seeds(0..10).run();
}

async fn serve_http() -> Result {
    let app = axum::Router::new().route("/", axum::routing::get(|| async { "hello" }));
    Ok(axum::serve(TcpListener::bind("0.0.0.0:7000").await?, app).await?)
}

async fn get() -> Result {
    let http = reqwest::Client::builder().no_proxy().build()?;
    assert_eq!(http.get(format!("http://{SERVER}/")).send().await?.text().await?, "hello");
    Ok(())
}

#[test]
fn reqwest_calls_axum() {
    run(serve_http, get);
}

#[test]
fn tonic_uses_its_own_transport() {
    let serve = || async {
        let (_reporter, health) = tonic_health::server::health_reporter();
        let mut server = tonic::transport::Server::builder();
        Ok(server.add_service(health).serve("0.0.0.0:7000".parse()?).await?)
    };
    run(serve, || async {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{SERVER}"))?;
        let mut client = HealthClient::new(endpoint.connect().await?);
        let reply = client.check(HealthCheckRequest::default()).await?.into_inner();
        assert_eq!(reply.status(), ServingStatus::Serving);
        Ok(())
    });
}

/// Answers each RESP command, whose first line is the length of an array.
async fn answer_pong(stream: TcpStream) -> std::io::Result<()> {
    let (reader, mut writer) = stream.into_split();
    let mut lines = BufReader::new(reader).lines();
    while let Some(line) = lines.next_line().await? {
        if line.starts_with('*') {
            writer.write_all(b"+PONG\r\n").await?;
        }
    }
    Ok(())
}

#[test]
fn redis_client_connects() {
    let serve = || async {
        let listener = TcpListener::bind("0.0.0.0:7000").await?;
        loop {
            tokio::spawn(answer_pong(listener.accept().await?.0));
        }
    };
    run(serve, || async {
        let client = redis::Client::open(format!("redis://{SERVER}"))?;
        let mut connection = client.get_multiplexed_async_connection().await?;
        assert_eq!(redis::cmd("PING").query_async::<String>(&mut connection).await?, "PONG");
        Ok(())
    });
}

#[test]
#[cfg_attr(madsim, should_panic(expected = "feature `sim`"))]
fn redb_needs_processes() {
    let serve = || async {
        let _database = tokio::task::spawn_blocking(|| redb::Database::create("db")).await??;
        serve_http().await
    };
    let sim = Sim::new().hosts(1, move |_| serve()).seeds(0..2);
    sim.script(|cluster| async move {
        cluster.restart("n1").await;
        get().await
    })
    .run();
}
