//! Invokes the released macros, whose syntax rustdoc does not describe.

host::events! {
    /// An event of each form.
    #[derive(Copy)]
    pub enum Lamp: "lamp" {
        /// No fields.
        Dark = "dark" => Story, "is dark";
        /// A field that is printed, and one that is not.
        Lit = "lit" {
            /// Brightness.
            lumen: u64,
            /// Start time.
            since_ns: u64 = untold,
        } => if *lumen > 900 { Story } else { Fine }, "shines with {lumen} lm, {}", since_ns;
    }
    impl {}
}

host::plants! {
    /// Injected bugs.
    pub(crate) struct Plants {
        never_dark = "it shines by day",
    }
}

host::settings! {
    /// An enum setting.
    pub enum Electors { All = "all", Elders = "elders" }
    /// Settings with and without a range.
    pub struct Config {
        /// Time between two heartbeats.
        heartbeat: std::time::Duration = "75ms", "1ms..1h";
        /// The hosts that may vote.
        electors: Electors = "all";
    }
}

fn uses_expansions(host: &host::Host) {
    let _: &[&str] = Lamp::WORDS;
    let _: &dyn host::Event = &Lamp::Lit { lumen: 1, since_ns: 0 };
    let _: &[(&str, &str)] = PLANTS;
    let Plants { never_dark: _ } = Plants::of(host);
    let _: [Electors; 2] = Electors::ALL;
    let Config { heartbeat: _, electors } = Config::default();
    let _: &str = electors.word();
}
