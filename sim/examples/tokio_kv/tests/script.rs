use tokio::sim::Sim;
use tokio_kv::{Connection, serve};

#[test]
fn write_survives_the_power_loss_of_its_majority() {
    Sim::new()
        .hosts(3, |host| serve(7000, host.all_addresses(7000)))
        .script(|cluster| async move {
            cluster.partition("n1", "n3");
            Connection::open("n1:7000").await?.call("PUT a 1").await?;
            cluster.power_loss("n1");
            cluster.power_loss("n2");
            cluster.restart("n2").await;
            assert_eq!(Connection::open("n3:7000").await?.call("GET a").await?, "1");
            Ok(())
        })
        .run();
}
