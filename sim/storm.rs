//! Storms in the tests of your own repository. One dev-dependency, `cargo test`, nothing else:
//!
//! ```no_run
//! wavetank::Storm::new("target/debug/shop")
//!     .args(|host| ["--data", "/data", "--name", &host.name].map(String::from))
//!     .client(|client| async move {
//!         let answer = ask(&client.address(8080), "buy").await;
//!         assert_eq!(answer, "sold");
//!     })
//!     .seeds(0..100)
//!     .run();
//! # async fn ask(_: &str, _: &str) -> String { String::new() }
//! ```
//!
//! Your program runs as it is, in a process of its own, on hosts whose disks, links, clocks and processes
//! misbehave; so does the client, which is this very test started again. The simulator is a program beside
//! them: it is built once, from this package, unless `WAVETANK` names one that is there already.

#[path = "storm/client.rs"]
mod client;

use std::fmt::Debug;
use std::future::Future;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::sync::OnceLock;

pub use client::{Client, Operation};

/// Says to a test that was started again what it is: `client` or `host`.
const ROLE: &str = "WAVETANK_ROLE";
const HOSTS: &str = "WAVETANK_HOSTS";
/// Lines of the page that a failing test shows.
const SHOWN: usize = 40;

/// A host, as its arguments name it. What it says is a text that stands for the host's own: it can be put
/// into arguments, and not be counted with.
#[derive(Clone, Debug)]
pub struct Host {
    /// For its number, which is from 1.
    pub id: String,
    /// Its name, which the others find it by.
    pub name: String,
}

impl Host {
    /// The other hosts, as `n2:7000,n3:7000`.
    pub fn peers(&self, port: u16) -> String {
        format!("{{peers:{port}}}")
    }

    /// All hosts, this one among them.
    pub fn hosts(&self, port: u16) -> String {
        format!("{{hosts:{port}}}")
    }
}

/// What a client's future may come to: nothing, or a result whose error is a failure.
pub trait Outcome {
    /// The reason for a failure.
    fn failure(self) -> Option<String>;
}

impl Outcome for () {
    fn failure(self) -> Option<String> {
        None
    }
}

impl<E: Debug> Outcome for Result<(), E> {
    fn failure(self) -> Option<String> {
        self.err().map(|error| format!("{error:?}"))
    }
}

type Work = Box<dyn Fn(Client) -> Pin<Box<dyn Future<Output = Option<String>>>>>;

enum What {
    Program(PathBuf),
    Function(Box<dyn Fn()>),
}

/// A storm over your program.
pub struct Storm {
    what: What,
    args: Vec<String>,
    hosts: u64,
    client: Option<Work>,
    seeds: Range<u64>,
    more: Vec<String>,
}

impl Storm {
    /// Over a program: `env!("CARGO_BIN_EXE_shop")`.
    pub fn new(program: impl Into<PathBuf>) -> Storm {
        Storm::over(What::Program(program.into()))
    }

    /// Over a function that is a whole program: `shop::main`. It has no arguments, and finds its data below
    /// `/data`.
    pub fn of<T: 'static>(main: fn() -> T) -> Storm {
        Storm::over(What::Function(Box::new(move || drop(main()))))
    }

    fn over(what: What) -> Storm {
        Storm { what, args: Vec::new(), hosts: 1, client: None, seeds: 0..20, more: Vec::new() }
    }

    /// How many hosts run it.
    pub fn hosts(self, hosts: u64) -> Storm {
        Storm { hosts, ..self }
    }

    /// Its arguments, which may differ from host to host by what the host says of itself.
    pub fn args<I>(self, args: impl FnOnce(Host) -> I) -> Storm
    where
        I: IntoIterator,
        I::Item: Into<String>,
    {
        let host = Host { id: "{id}".into(), name: "{host}".into() };
        Storm { args: args(host).into_iter().map(Into::into).collect(), ..self }
    }

    /// What a client does, again and again while the storm lasts, and once more when it is over: then it must
    /// succeed. Any library may be used; it runs on tokio.
    pub fn client<F>(self, work: impl Fn(Client) -> F + 'static) -> Storm
    where
        F: Future + 'static,
        F::Output: Outcome,
    {
        let work = move |client| {
            let work = work(client);
            Box::pin(async move { work.await.failure() })
                as Pin<Box<dyn Future<Output = Option<String>>>>
        };
        Storm { client: Some(Box::new(work)), ..self }
    }

    /// The seeds, each of which is a storm of its own.
    pub fn seeds(self, seeds: Range<u64>) -> Storm {
        Storm { seeds, ..self }
    }

    /// Any option of `wavetank storm`: `.option("--duration", "10s")`.
    pub fn option(mut self, name: &str, value: &str) -> Storm {
        self.more.extend([name.to_string(), value.to_string()]);
        self
    }

    /// Any option of `wavetank storm` that takes no value: `.flag("--allow-stale-reads")`.
    pub fn flag(mut self, name: &str) -> Storm {
        self.more.push(name.to_string());
        self
    }

    /// Runs the storms.
    ///
    /// # Panics
    /// If a seed fails. The text has the seed, what broke, and the command that shows the rest.
    #[track_caller]
    pub fn run(self) {
        match std::env::var(ROLE).as_deref() {
            Ok("client") => self.be_client(),
            Ok("host") => match self.what {
                What::Function(main) => {
                    main();
                    std::process::exit(0)
                }
                What::Program(_) => std::process::exit(127),
            },
            _ => self.strike(),
        }
    }

    fn be_client(self) -> ! {
        // The test's runner has begun a line.
        println!();
        let runtime = tokio_real::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.expect("a runtime on the simulated host");
        let work = self.client.expect("a test with a client");
        let failure = runtime.block_on(work(Client::here()));
        if let Some(why) = &failure {
            println!("{why}");
        }
        std::process::exit(i32::from(failure.is_some()))
    }

    /// The command that starts this test again in a role.
    fn again(role: &str, test: &str) -> Vec<String> {
        let here = std::env::current_exe().expect("the test's own program");
        let words = [
            "env",
            &format!("{ROLE}={role}"),
            &format!("{HOSTS}={{hosts}}"),
            &here.display().to_string(),
        ];
        let flags = [test, "--exact", "--nocapture", "--test-threads=1"];
        words.into_iter().chain(flags).map(str::to_string).collect()
    }

    #[track_caller]
    fn strike(self) {
        let test = name();
        let alone = self.args.is_empty() || matches!(self.what, What::Program(_));
        assert!(alone, "a function takes no arguments; it can read its environment");
        let mut command = Command::new(simulator());
        command.args(["storm", "--hosts", &self.hosts.to_string()]);
        command.args(["--seeds", &format!("{}..{}", self.seeds.start, self.seeds.end)]);
        // Where cargo built the test, which it marks as a place for what can be made again.
        let here = std::env::current_exe().unwrap_or_default();
        let built = here.ancestors().find(|dir| dir.join("CACHEDIR.TAG").exists());
        let folder = built.map_or_else(std::env::temp_dir, Path::to_path_buf).join("storms");
        std::fs::create_dir_all(&folder).expect("a folder for the scenario");
        command.arg("--save").arg(folder.join(format!("{}.toml", test.replace("::", "."))));
        if self.client.is_some() {
            let words: Vec<String> =
                Storm::again("client", &test).iter().map(|word| quoted(word)).collect();
            command.args(["--client", &words.join(" ")]);
        }
        command.args(&self.more).arg("--");
        match &self.what {
            What::Program(path) => command.arg(path),
            What::Function(_) => command.args(Storm::again("host", &test)),
        };
        let done =
            command.args(&self.args).stdin(Stdio::null()).output().expect("the simulator starts");
        if done.status.success() {
            return;
        }
        let page = String::from_utf8_lossy(&done.stdout);
        let errors = String::from_utf8_lossy(&done.stderr);
        // After the summary of the seeds comes the report of the first that failed, if it has one.
        let lines: Vec<&str> = page.lines().collect();
        let report =
            lines.iter().position(|line| line.contains("   seed ")).unwrap_or(1).min(lines.len());
        let mut text: Vec<&str> = lines.iter().take(1).copied().collect();
        text.extend(lines.iter().skip(report).take(SHOWN));
        let commands = ["  again ", "  smaller ", "  more "];
        let is_command = |line: &&&str| commands.iter().any(|command| line.starts_with(command));
        text.extend(lines.iter().skip(report + SHOWN).filter(is_command));
        text.extend(errors.lines().filter(|line| line.starts_with("error")));
        panic!("the storm broke it\n{}\n", text.join("\n"));
    }
}

/// The name of the test that runs: its thread's, or what the test's program was asked for.
fn name() -> String {
    match std::thread::current().name() {
        Some(name) if name != "main" => name.to_string(),
        _ => {
            let words: Vec<String> = std::env::args().collect();
            let named = words.iter().skip(1).find(|word| !word.starts_with('-'));
            named.cloned().expect("run a single test by its name, or leave out --test-threads=1")
        }
    }
}

/// A word as a shell takes it.
fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', "'\\''"))
}

/// The simulator's program, built if it is not there.
fn simulator() -> &'static Path {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| {
        if let Some(named) = std::env::var_os("WAVETANK") {
            return named.into();
        }
        let package = Path::new(env!("CARGO_MANIFEST_DIR"));
        let program = package.join("target/release/wavetank");
        if !program.exists() {
            // Not by `eprintln`, which a test keeps to itself until it fails.
            let text = b"\nwavetank: builds its simulator, once; that takes some minutes\n";
            let _ = std::io::stderr().write_all(text);
        }
        let mut build = Command::new(std::env::var_os("CARGO").unwrap_or("cargo".into()));
        build.args(["build", "--release", "--package", "wavetank", "--bin", "wavetank"]);
        // Flags of this build are not meant for that one, which has its own in the package's folder.
        let ours = |name: &str| {
            name.contains("RUSTFLAGS")
                || name.starts_with("CARGO_BUILD_")
                || name == "CARGO_TARGET_DIR"
        };
        for (name, _) in std::env::vars().filter(|(name, _)| ours(name)) {
            build.env_remove(name);
        }
        let built = build.current_dir(package).status().expect("cargo starts");
        assert!(built.success(), "wavetank: its simulator could not be built, see above");
        program
    })
}
