//! The signals of a simulated process. The fault `stop` sends SIGTERM, or SIGINT if the process
//! handles only that. No other signal ever arrives.

use std::io;

/// Completes at the next SIGINT.
pub async fn ctrl_c() -> io::Result<()> {
    unix::signal(unix::SignalKind::interrupt())?.recv().await;
    Ok(())
}

/// Unix signals.
pub mod unix {
    use std::io;

    pub use tokio::signal::unix::SignalKind;
    use tokio::sync::watch;

    use crate::machine::Machine;

    /// A listener for one kind of signal.
    #[derive(Debug)]
    pub struct Signal(watch::Receiver<()>);

    /// Installs a handler, which stays for the life of the process.
    pub fn signal(kind: SignalKind) -> io::Result<Signal> {
        let machine = Machine::current();
        let mut handlers = machine.signal_handlers.lock();
        Ok(Signal(handlers.entry(kind.as_raw_value()).or_default().subscribe()))
    }

    impl Signal {
        /// Completes at the next signal.
        pub async fn recv(&mut self) -> Option<()> {
            self.0.changed().await.ok()
        }
    }
}
