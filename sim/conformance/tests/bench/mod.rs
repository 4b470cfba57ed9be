//! A test bench for the conformance suite, with two real machines in this process. Each bench uses
//! distinct loopback addresses (Linux accepts all of 127.0.0.0/8), so its ports cannot conflict
//! with other cases or with ephemeral ports.
//!
//! A test can wrap the real backend with a `BackendWrapper`.

mod relay;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockWriteGuard, mpsc};
use std::time::Duration;

use conformance::{BoxFuture, CaseResult, ConformanceCase, ConformanceEnv, PartitionableLink};
use host::backend::Backend;
use host::real::Machine;
use host::{Addr, Host};

/// Wraps a machine's backend in another backend.
pub type BackendWrapper = Arc<dyn Fn(Arc<dyn Backend>) -> Arc<dyn Backend> + Send + Sync>;

/// Whether `ConformanceEnv::reboot` really reboots the host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RebootSupport {
    /// Ends the old boot and starts a new one.
    Real,
    /// Does nothing, so the old boot keeps running.
    Ignored,
}

static NEXT_TEST_BENCH_ID: AtomicU32 = AtomicU32::new(0);

/// Each running case holds a read lock.
static RUNNING_CASES_LOCK: RwLock<()> = RwLock::new(());

/// Waits for the running cases and holds back new ones, so that a test can spawn a process. Until
/// it execs, the child has copies of all descriptors, which would keep a case's file locks and
/// sockets open after their close.
pub fn lock_out_cases() -> RwLockWriteGuard<'static, ()> {
    RUNNING_CASES_LOCK.write().unwrap_or_else(PoisonError::into_inner)
}

/// Two real machines, with their addresses and data directories.
pub struct RealMachineFixture {
    loopback_subnet: u32,
    root_dir: PathBuf,
    backend_wrapper: BackendWrapper,
    reboot_mode: RebootSupport,
    machines: Mutex<BTreeMap<String, (Machine, Host)>>,
}

impl RealMachineFixture {
    /// Boots `n1` and `n2` with empty data directories.
    pub fn start(
        backend_wrapper: BackendWrapper,
        reboot_mode: RebootSupport,
    ) -> Arc<RealMachineFixture> {
        let number = NEXT_TEST_BENCH_ID.fetch_add(1, Ordering::SeqCst);
        let name = format!("wavetank-bench-{}-{number}", std::process::id());
        let root_dir = std::env::temp_dir().join(name);
        let _ = std::fs::remove_dir_all(&root_dir);
        // Use 15 bits of the pid and 7 bits of the bench number, because several test processes may
        // run concurrently.
        let loopback_subnet = (std::process::id() & 0x7fff) << 7 | (number & 0x7f);
        let fixture = RealMachineFixture {
            loopback_subnet,
            root_dir,
            backend_wrapper,
            reboot_mode,
            machines: Mutex::default(),
        };
        for name in ["n1", "n2"] {
            let booted = fixture.boot_machine(name);
            fixture.machines.lock().unwrap().insert(name.to_string(), booted);
        }
        Arc::new(fixture)
    }

    fn boot_machine(&self, name: &str) -> (Machine, Host) {
        // All machines share the `common` directory.
        for dir in [self.root_dir.join("common"), self.root_dir.join(name)] {
            std::fs::create_dir_all(dir).unwrap();
        }
        let _ = std::os::unix::fs::symlink("../common", self.root_dir.join(name).join("common"));
        let machine =
            Machine::builder(name, self.root_dir.join(name)).start().expect("the machine starts");
        let host = Host::new((self.backend_wrapper)(machine.backend()));
        (machine, host)
    }

    /// Shuts down both machines and removes their directories. Must not be called from a task.
    fn shutdown(&self) {
        let machines = std::mem::take(&mut *self.machines.lock().unwrap());
        for (_, (machine, _)) in machines {
            machine.shutdown();
        }
        let _ = std::fs::remove_dir_all(&self.root_dir);
    }

    fn ip(&self, host: &str) -> String {
        let last = if host == "n1" { 0 } else { 1 };
        let bits = self.loopback_subnet << 1 | last;
        format!("127.{}.{}.{}", 1 + (bits >> 16 & 0x7f), bits >> 8 & 0xff, bits & 0xff)
    }
}

/// The [`ConformanceEnv`] implementation. It wraps an `Arc`, because a reboot needs an owned
/// reference to the bench.
pub struct RealConformanceEnv(pub Arc<RealMachineFixture>);

impl ConformanceEnv for RealConformanceEnv {
    fn host(&self, name: &str) -> Host {
        self.0.machines.lock().unwrap()[name].1.clone()
    }

    fn addr(&self, host: &str, port: u16) -> Addr {
        Addr(format!("{}:{port}", self.0.ip(host)))
    }

    fn dead_addr(&self) -> Addr {
        // Port 1 has no listener.
        self.addr("n2", 1)
    }

    fn way(&self, port: u16) -> Option<Arc<dyn PartitionableLink>> {
        // The relay listens on `n1`'s address, so that `n2`'s address stays free for the case's
        // listener.
        Some(relay::TcpRelay::start(self.addr("n1", port), self.addr("n2", port)))
    }

    fn reboot(&self, name: &str) -> BoxFuture<Host> {
        if self.0.reboot_mode == RebootSupport::Ignored {
            return Box::pin(std::future::ready(self.host(name)));
        }
        let fixture = self.0.clone();
        let name = name.to_string();
        let (tx, rx) = tokio_real::sync::oneshot::channel();
        // Shutdown blocks, so it cannot run in a task.
        std::thread::spawn(move || {
            let (old, _) =
                fixture.machines.lock().unwrap().remove(&name).expect("the machine is running");
            old.shutdown();
            let booted = fixture.boot_machine(&name);
            let host = booted.1.clone();
            fixture.machines.lock().unwrap().insert(name, booted);
            let _ = tx.send(host);
        });
        Box::pin(async move { rx.await.expect("the reboot completes") })
    }

    fn ask_stop(&self, name: &str) {
        self.0.machines.lock().unwrap()[name].0.stop();
    }
}

/// Runs one case in a task on `n1`.
pub fn run_case(
    case: &ConformanceCase,
    wrapper: BackendWrapper,
    reboot_mode: RebootSupport,
) -> CaseResult {
    let _running = RUNNING_CASES_LOCK.read().unwrap_or_else(PoisonError::into_inner);
    let fixture = RealMachineFixture::start(wrapper, reboot_mode);
    let (tx, rx) = mpsc::channel();
    let outcome = case.run(Arc::new(RealConformanceEnv(fixture.clone())));
    let main = fixture.machines.lock().unwrap()["n1"].1.thread("main");
    main.spawn("case", async move {
        let _ = tx.send(outcome.await);
    });
    let outcome = match rx.recv_timeout(Duration::from_secs(60)) {
        Ok(outcome) => outcome,
        Err(mpsc::RecvTimeoutError::Timeout) => Err("the case timed out".to_string()),
        Err(mpsc::RecvTimeoutError::Disconnected) => Err("the case panicked".to_string()),
    };
    fixture.shutdown();
    outcome
}
