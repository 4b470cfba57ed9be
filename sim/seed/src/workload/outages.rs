//! Slows the clients down while a fault extends the load phase. An outage of a minute would otherwise
//! cost as much as a minute of load.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use super::Client;

/// A pause is this part of the outage so far. A minute then has about twenty.
const OUTAGE_PER_PAUSE: u32 = 4;
/// How long a command runs between two pauses, and how soon a pause ends after the outage.
const SLICE: Duration = Duration::from_millis(200);

impl Client {
    fn outage(&self) -> Duration {
        let world = self.run_handle.world();
        Duration::from_nanos(world.env.faults.unchanged_since.map_or(0, |at| world.now() - at))
    }

    /// Waits between two operations of the load phase: for `pause`, or longer in an outage.
    pub async fn think(&self, pause: Duration) {
        self.host.clock().sleep(pause).await;
        self.rest(pause).await;
    }

    async fn rest(&self, mut waited: Duration) {
        let wanted = self.outage() / OUTAGE_PER_PAUSE;
        // Something has happened if the outage has become shorter.
        while waited < wanted && self.outage() / OUTAGE_PER_PAUSE >= wanted {
            let step = SLICE.min(wanted - waited);
            self.host.clock().sleep(step).await;
            waited += step;
        }
    }

    /// Runs a command that keeps its own pace. In an outage, it is suspended for most of the time.
    pub async fn throttle<T>(&self, command: impl Future<Output = T>) -> T {
        let mut command = pin!(command);
        loop {
            let resumed_at = self.host.now();
            // This looks only when the command is woken, so it adds no events to a run without outages.
            let run = std::future::poll_fn(|cx| {
                let is_due = self.host.now().since(resumed_at) >= SLICE;
                if is_due && self.outage() / OUTAGE_PER_PAUSE > SLICE {
                    return Poll::Ready(None);
                }
                command.as_mut().poll(cx).map(Some)
            });
            if let Some(result) = run.await {
                return result;
            }
            self.rest(Duration::ZERO).await;
        }
    }
}
