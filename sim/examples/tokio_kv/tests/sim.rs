use tokio::sim::{Client, Result, Sim};
use tokio_kv::{Connection, serve};

async fn client(client: Client) -> Result {
    let host = &client.hosts[client.number as usize];
    let mut connection = Connection::open(&format!("{host}:7000")).await?;
    for key in ["a", "b", "c"] {
        let read = client.invoke_read(key);
        let value = connection.call(&format!("GET {key}")).await?;
        read.found((!value.is_empty()).then_some(&value));
        if !client.after {
            let value = format!("{}.{}", client.number, client.run);
            let write = client.invoke_write(key, &value);
            connection.call(&format!("PUT {key} {value}")).await?;
            write.ok();
        }
    }
    Ok(())
}

pub fn sim() -> Sim {
    Sim::new().hosts(3, |host| serve(7000, host.all_addresses(7000))).clients(3, client)
}

#[test]
fn survives_faults() {
    sim().run();
}
