//! Five nodes and three clients, for the tests and for `examples/tank.rs`.

use std::time::Duration;

use openraft_kv::http::HttpClient;
use openraft_kv::{Config, InjectedBug, Put, Reply, serve};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sim::{Client, Host, Result, Sim};
use tokio::time::{sleep, timeout};

const PORT: u16 = 7000;
const THINK_TIME: Duration = Duration::from_millis(100);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(300);

pub fn sim(bug: Option<InjectedBug>) -> Sim {
    Sim::new()
        .hosts(5, move |host| node(host, bug))
        .clients(3, client)
        .set("vars.election_timeout_ms", 150)
}

async fn node(host: Host, bug: Option<InjectedBug>) -> Result {
    let config = Config {
        id: host.id,
        port: PORT,
        cluster: host.all_addresses(PORT),
        election_timeout_ms: host
            .variable("election_timeout_ms")
            .expect("`sim` sets it")
            .parse()?,
        bug,
    };
    Ok(serve(config, Box::new(move |term| host.report_leader(term))).await?)
}

async fn client(client: Client) -> Result {
    let http = HttpClient::default();
    // Each run asks another node, so clients also reach a leader that has been deposed.
    let host = &client.hosts[(client.number + client.run) as usize % client.hosts.len()];
    let leader: String = call(&http, &format!("{host}:{PORT}"), "/leader", ()).await?;
    for key in ["a", "b"] {
        let read = client.invoke_read(key);
        let value: Option<String> = call(&http, &leader, "/get", key).await?;
        read.found(value.as_deref());
        if !client.after {
            let value = format!("{}.{}", client.number, client.run);
            let write = client.invoke_write(key, &value);
            call::<()>(&http, &leader, "/put", Put { key: key.into(), value }).await?;
            write.ok();
            sleep(THINK_TIME).await;
        }
    }
    Ok(())
}

async fn call<T: DeserializeOwned>(
    http: &HttpClient,
    address: &str,
    path: &str,
    body: impl Serialize,
) -> Result<T> {
    let reply: Reply<T> = timeout(REQUEST_TIMEOUT, http.post(address, path, body)).await??;
    Ok(reply?)
}
