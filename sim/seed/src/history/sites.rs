//! The [sites](record::site) among a node's events: templates of printed lines, and names of events.

use std::any::Any;

use host::Event;
use record::event::KernelEvent;
use record::site::{SiteKind, push_log_template};

use crate::world::{Env, Visit};

#[cold]
pub(super) fn visit_event_site(env: &mut Env, host: usize, event: &dyn Event) {
    let visit = |kind| Visit::new(host, kind);
    if let Some(line) = event.printed_line() {
        env.visit_site(visit(SiteKind::Log), |name| {
            name.push_str("print");
            push_log_template(name, line);
        });
    } else if !(event as &dyn Any).is::<KernelEvent>() {
        // A program's events are the simulator's remarks about it, except for its changes of role.
        let runs_program = env.thread_inspectors.contains_key(&host);
        if !runs_program || event.role().is_some() {
            env.visit_site(visit(SiteKind::Event), |name| name.extend(["event ", event.word()]));
        }
    }
}
