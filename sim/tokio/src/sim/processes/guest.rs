//! A re-executed test on its simulated host. It runs one closure, and exits.

use std::fs::File;
use std::future::poll_fn;
use std::io::{BufRead, BufReader, Write};
use std::panic::{AssertUnwindSafe, PanicHookInfo, catch_unwind};
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use testkit::protocol::{Assignment, CONTROL_DEVICE, Link, Message, Panic, Reply, Request, Role};
use tokio::runtime::{Builder, Handle};
use tokio::task::LocalSet;

use super::watch::Watch;
use crate::sim::closures::Closures;

/// The usual stack size of a process's main thread.
const MAIN_STACK_BYTES: usize = 8 << 20;
/// Each question costs syscalls, so a script asks less often than in one process.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const PANIC_EXIT_CODE: i32 = 101;

static DEVICE: OnceLock<Mutex<BufReader<File>>> = OnceLock::new();
static WATCH: OnceLock<Watch> = OnceLock::new();
static LAST_PANIC: Mutex<Option<Panic>> = Mutex::new(None);

fn send(message: &Message) -> Reply {
    let device = DEVICE.get().expect("this works only in the closures of a `Sim`");
    let mut line = serde_json::to_string(message).expect("a message has no map") + "\n";
    let mut device = device.lock().unwrap_or_else(PoisonError::into_inner);
    let exchange = device.get_mut().write_all(line.as_bytes()).and_then(|()| {
        line.clear();
        device.read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    });
    // A panic would come back here through the hook.
    exchange.unwrap_or_else(|error| {
        eprintln!("wavetank: {CONTROL_DEVICE}: {error}");
        std::process::abort()
    })
}

fn report_changes() {
    let changes = WATCH.get().map(Watch::take_changes).unwrap_or_default();
    changes.into_iter().for_each(|change| _ = send(&Message::Changed(change)));
}

struct DeviceLink;

impl Link for DeviceLink {
    fn call(&self, request: Request) -> Reply {
        send(&Message::Request(request))
    }
}

pub(in crate::sim) fn true_time() -> Duration {
    match send(&Message::TrueTime) {
        Reply::Time(time) => time,
        other => unreachable!("the request for the time has got {other:?}"),
    }
}

pub(super) fn run(closures: Closures, watches_captures: bool) -> ! {
    // End the line that the test harness has started.
    println!();
    let device = File::options().read(true).write(true).open(CONTROL_DEVICE);
    let device = device.unwrap_or_else(|error| panic!("{CONTROL_DEVICE}: {error}"));
    _ = DEVICE.set(Mutex::new(BufReader::new(device)));
    let Reply::Started(assignment, statics) = send(&Message::Start) else {
        panic!("the simulator has not said what this process is to run")
    };
    let captures = match assignment.role {
        Role::Host(index) => &closures.hosts[index].captures,
        Role::Client(index) => &closures.clients[index].captures,
        Role::Setup(index) => &closures.setups[index].captures,
        Role::Script(index) => &closures.scripts[index].captures,
    };
    _ = WATCH.set(Watch::new(statics, watches_captures.then(|| captures.clone())));
    install_panic_hook();
    let main = move || -> () {
        // A panic must not reach the test, which may catch it or have `#[should_panic]`.
        let code = catch_unwind(AssertUnwindSafe(|| run_closure(&closures, assignment)));
        std::process::exit(code.unwrap_or_else(|_| {
            let panic = LAST_PANIC.lock().unwrap_or_else(PoisonError::into_inner).take();
            report_changes();
            send(&Message::Panic(Panic { ends_main: true, ..panic.unwrap_or_default() }));
            PANIC_EXIT_CODE
        }))
    };
    if Handle::try_current().is_err() {
        main();
    } else {
        // Under `#[tokio::test]` this thread is inside a runtime, and cannot block on another.
        let thread = std::thread::Builder::new().stack_size(MAIN_STACK_BYTES).spawn(main);
        _ = thread.expect("failed to start a thread on the simulated host").join();
    }
    unreachable!("`main` exits")
}

/// Returns the exit code.
fn run_closure(closures: &Closures, assignment: Assignment) -> i32 {
    // A host has the runtime of `#[tokio::main]`, and a client that of `#[tokio::test]`.
    let is_host = matches!(assignment.role, Role::Host(_));
    let mut builder =
        if is_host { Builder::new_multi_thread() } else { Builder::new_current_thread() };
    builder.enable_all().on_thread_park(report_changes).on_thread_stop(report_changes);
    let runtime = builder.on_thread_start(report_changes).build();
    let runtime = runtime.expect("failed to build a tokio runtime on the simulated host");
    let result = runtime.block_on(async {
        // Unlike `LocalSet::run_until`, this allows both `spawn_local` and `block_in_place`.
        let mut local_tasks = LocalSet::new();
        let _entered = local_tasks.enter();
        report_changes();
        let pause = || Box::pin(tokio::time::sleep(POLL_INTERVAL)) as _;
        let mut main = closures.call(assignment, Arc::new(DeviceLink), pause);
        poll_fn(|cx| {
            let poll = main.as_mut().poll(cx);
            _ = Pin::new(&mut local_tasks).poll(cx);
            report_changes();
            poll
        })
        .await
    });
    let code = result.is_err().into();
    if is_host && result.is_ok() {
        // As after `main` of any program, this waits for the jobs of the blocking pool.
        drop(runtime);
    } else {
        // A client's run is over when its closure returns, and so is a host that has failed.
        std::mem::forget(runtime);
    }
    send(&Message::Finish(result.map_err(|error| error.0)));
    code
}

/// Reports each panic, also one that a runtime or a thread catches.
struct PanicHook(Box<dyn Fn(&PanicHookInfo<'_>) + Send + Sync>);

impl PanicHook {
    fn on_panic(&self, info: &PanicHookInfo<'_>) {
        let panic = Panic {
            text: info.payload_as_str().unwrap_or("a non-string panic payload").to_string(),
            file: info.location().map_or("", |at| at.file()).to_string(),
            location: info.location().map(ToString::to_string).unwrap_or_default(),
            ends_main: false,
        };
        // The change may be what the panic is about.
        report_changes();
        send(&Message::Panic(panic.clone()));
        *LAST_PANIC.lock().unwrap_or_else(PoisonError::into_inner) = Some(panic);
        (self.0)(info);
    }
}

/// The service has replaced the hook, so this wraps the new one.
impl Drop for PanicHook {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            install_panic_hook();
        }
    }
}

fn install_panic_hook() {
    let hook = PanicHook(std::panic::take_hook());
    std::panic::set_hook(Box::new(move |info| hook.on_panic(info)));
}
