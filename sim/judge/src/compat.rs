//! Names from earlier releases. They forward to today's, and are hidden from the docs. This workspace
//! does not use them: CI also compiles it with `--cfg without_compat`, which removes this module.

use crate::datum::Datum;
use crate::judgement::Ruling;
use crate::kafka::Action;
use crate::recorded::Recording;
use crate::recorded::{Consistency, Model};
use crate::recorded::{Dialect, Sniffer};

pub mod root {
    pub use crate::judgement::Ruling as Verdict;
    pub use crate::{
        HistoryOps as Content, Subhistory as Part, ViolationDetails as Account,
        explain_violation as account, find_linearization as explain,
    };
}

pub mod kafka {
    pub use crate::kafka::anomaly_types as names;
}

pub mod recorded {
    pub use crate::recorded::{
        anomaly_bars as round, escape_and_truncate as tame, parse_line as line,
        parse_value as value, render_diagram as picture,
    };
}

impl Datum {
    #[doc(hidden)]
    pub fn with(&self, item: &Datum, lists: bool) -> Datum {
        self.appended(item, lists)
    }
}

impl Ruling {
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

impl Action {
    #[doc(hidden)]
    pub fn within(&mut self, topic: &str) {
        self.prefix_with_topic(topic)
    }
}

impl Sniffer {
    #[doc(hidden)]
    pub fn line(&mut self, line: &str) -> Option<Dialect> {
        self.feed_line(line)
    }
}

impl Consistency {
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

impl Model {
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        self.as_str()
    }
}

impl Recording {
    #[doc(hidden)]
    pub fn events(&self) -> usize {
        self.event_count()
    }

    #[doc(hidden)]
    pub fn whole(&self) -> bool {
        self.has_no_open_form()
    }

    #[doc(hidden)]
    pub fn closed(&self) -> bool {
        self.is_outer_list_closed()
    }

    #[doc(hidden)]
    pub fn due(&self) -> bool {
        self.is_incremental_check_due()
    }
}
