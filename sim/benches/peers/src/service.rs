//! Runs `sim/examples/tokio_kv` in each simulator that has tokio's sockets and files. Each module
//! includes that source, and gives it a different `tokio`.

pub mod on_madsim;
pub mod on_turmoil;
pub mod on_wavetank;
pub mod without_simulator;

const PORT: u16 = 7000;
const NODE_COUNT: u64 = 3;
/// There is one client per node, and a round is a put and a get.
const ROUNDS_PER_CLIENT: u64 = 500;
pub const OP_COUNT: u64 = NODE_COUNT * ROUNDS_PER_CLIENT * 2;

fn addresses() -> Vec<String> {
    (1..=NODE_COUNT).map(|number| format!("n{number}:{PORT}")).collect()
}

/// Defines the service, and `run_client`, which returns the number of its operations.
macro_rules! service_and_client {
    () => {
        include!("../../../../examples/tokio_kv/src/lib.rs");

        async fn run_client(number: u64) -> Result<u64> {
            tokio::time::sleep(Duration::from_millis(10)).await;
            let mut connection = Connection::open(&super::addresses()[number as usize]).await?;
            for round in 0..super::ROUNDS_PER_CLIENT {
                let key = format!("key{number}.{}", round % 10);
                connection.call(&format!("PUT {key} {round}")).await?;
                assert_eq!(connection.call(&format!("GET {key}")).await?, round.to_string());
            }
            Ok(2 * super::ROUNDS_PER_CLIENT)
        }
    };
}
use service_and_client;
