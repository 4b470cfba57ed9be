//! `judge FILE...`: checks histories that were recorded elsewhere. Input that cannot be read is reported on
//! stderr with its position, and the rest is still checked.

use std::path::PathBuf;
use std::time::Duration;

use ::judge::Datum;
use ::judge::recorded::{self, Consistency, Model, Options};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use kernel::error::{Error, worst};
use kernel::histories::{self, Event, Tally};
use report::histories::HistoryTable;
use report::terminal::{err, out};

use crate::args::Format;

/// What `judge --help` says beside its options.
const MORE: &str = "\
Files are told by their content, and may be gzipped:
  Jepsen's and Maelstrom's EDN   {:process 0, :type :invoke, :f :read, :value nil}, alone or in a list
  their logs and history.txt     INFO jepsen.util - 0 :invoke :read nil
  porcupine's test data          either of these
  JSON events                    the same fields as in EDN, in objects alone or in an array
  JSONL                          see below

What failed (:fail) did not happen. What timed out (:info) or never returned may take effect at any later
time, or never. A read of nil found the value absent. For porcupine's convention say `--failed-cas
mismatch`, for that of Knossos `--nil-read any`.

The operations tell the model. `:key`, or values that are all [key value], tell objects apart.
  register        read, write            cas-register   also cas [old new]
  kv              get, put, append, delete, cas, range [from to] -> [[key value]..]
  log             append, read           mutex          acquire, release
  set, counter    add, read              queue          enqueue, dequeue, drain
  kafka           send, poll, assign, subscribe
  multi-register  [[:read k v] [:write k v]..]
  list-append     [[:r k [v..]] [:append k v]..]        rw-register    [[:r k v] [:w k v]..]
Transactions are checked for serializability, sets for lost elements, counters for their bounds, kafka for
its anomalies, all others for linearizability. The verdict is `valid` where less than that was checked,
and `unknown` if no operation succeeded. `--consistency durable` checks only that the reads marked :final?
reflect every acknowledged write. An invocation with `:after N` follows the operation with `:index N`.

JSONL says its model, first value and meaning of nil itself.
A line is one history:
  {id, model, init, nil_read: \"absent\"|\"any\", format?: 1,
   ops: [{id, client?, key?, f, in: [..], out?, call, ret|null, status: \"ok\"|\"fail\"|\"unknown\"}]}

`call` and `ret` are positions in one total order of events. What never returned, or is `unknown`, may take
effect at any later time or never; what is `fail` did not happen. `key` tells registers, keys, logs or
topics of one history apart: all operations have one, or none has (but see kafka). `init` is the value
before all operations, null for absent; where there are keys that of every key, or an object that tells it
key by key. A null or missing `out` of an ok read is absent with nil_read \"absent\", the default, and
says nothing with \"any\". Other answers that are missing say nothing. Other fields are refused.

  register      read [] -> v, write [v]
  cas-register  also cas [old, new] -> bool
  kv            per key: get [] -> v, put [v], append [v]
  log           append [v] -> position from 0 on, read [] -> [v..]
  kafka         send [partition, v] -> offset, poll [] -> [[partition, offset, v]..]
  others        as above; `in` has the value, or is [old, new], [from, to] or the steps of a `txn`

A kafka operation without `key` names partitions in full, \"topic/partition\": so a poll can bring records of
several topics. If it names one just as an operation with `key` does, keys are those of records and tell
nothing apart. A send that was told no offset answers null, or -1 as clients do.

`append` of kv concatenates strings and pushes to lists; what is absent is the empty one.
A kafka history is violated by any of lost-write, duplicate, inconsistent-offsets, poll-skip,
nonmonotonic-poll, nonmonotonic-send, unseen, unsent and beyond-end; as in Jepsen it should end with polls
that drain its partitions, for `unseen` is a send that was acknowledged and that nobody ever polled, nor
anything behind it. `unsent` is a record that was polled and that nobody had sent by then, `beyond-end` one
at an offset that the log had not reached: a later send came to it, or to a lower one.
After a poll of unknown outcome that client's next poll passes over nothing, but may not go back.

`prefix_events` is the number of events of the shortest prefix that fails, `op` the operation whose return
ends it; for unseen that is the last return of all.

Exit codes: 0 all linearizable or valid, 1 any violated, 6 any unknown, 65 a bad line or file; the lowest
of those that apply.";

/// `judge`.
#[derive(Debug, Args)]
#[command(after_help = MORE)]
pub struct Judge {
    /// Files of histories, or `-` for standard input.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// What the operations mean, if they do not tell.
    #[arg(long, value_name = "MODEL", value_parser = one_of(Model::ALL))]
    pub model: Option<Model>,
    /// The value before all operations, in EDN: 0, nil, '""'.
    #[arg(long, value_name = "VALUE", value_parser = recorded::value)]
    #[arg(allow_negative_numbers = true)]
    pub init: Option<Datum>,
    /// What is promised of transactions, a set, a counter or a queue; `durable` applies to every model.
    #[arg(long, value_name = "LEVEL", value_parser = one_of(Consistency::ALL))]
    pub consistency: Option<Consistency>,
    /// A cas that failed did not happen, or was carried out and found another value.
    #[arg(long, value_name = "MEANS", value_parser = ["nothing", "mismatch"])]
    #[arg(default_value = "nothing")]
    pub failed_cas: String,
    /// A read of nil found the value absent, or fits any.
    #[arg(long, value_name = "MEANS", value_parser = ["absent", "any"], default_value = "absent")]
    pub nil_read: String,
    /// Judge one file while it is written, until the first violation that no later line can undo. Else it
    /// ends with standard input, with the list around the operations, or by --idle.
    #[arg(long)]
    pub watch: bool,
    /// With --watch: the history has ended when its file has not grown for so long.
    #[arg(long, value_name = "SECONDS", requires = "watch")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub idle: Option<u64>,
    /// Looks at a list of events that a history may cost; over it the verdict is unknown.
    #[arg(long, value_name = "N", default_value_t = ::judge::BUDGET)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000_000))]
    pub budget: u64,
    /// For people or machines.
    #[arg(long, value_enum, default_value = "human")]
    pub format: Format,
}

fn one_of<T: Copy + Send + Sync>(
    all: &'static [(&'static str, T)],
) -> impl TypedValueParser<Value = T> {
    let meant = move |word: String| all.iter().find(|one| one.0 == word).map(|one| one.1);
    PossibleValuesParser::new(all.iter().map(|one| one.0))
        .try_map(move |word| meant(word).ok_or("unknown"))
}

impl Judge {
    fn options(&self) -> Options {
        let mut options = Options::default();
        options.model = self.model;
        options.init = self.init.clone();
        options.consistency = self.consistency;
        options.budget = self.budget;
        options.failed_cas_compared = self.failed_cas == "mismatch";
        options.nil_reads_any = self.nil_read == "any";
        options
    }
}

/// Judges files.
pub fn judge(args: &Judge) -> Result<i32, Error> {
    if args.watch && args.files.len() > 1 {
        return Err(Error::usage("--watch follows one file"));
    }
    let options = args.options();
    let idle = args.idle.map_or(Duration::MAX, Duration::from_secs);
    let mut tally = Tally::default();
    let mut table = HistoryTable::default();
    let mut on_event = |event: Event<'_>| match (event, args.format) {
        (Event::BadLine(message), _) => err(&format!("error: {message}\n")),
        (_, Format::Json) => out(&report::histories::json(event)),
        (_, Format::Human) => table.add(event),
    };
    let mut codes = Vec::new();
    for file in &args.files {
        let read = if args.watch {
            histories::follow(file, idle, &options, &mut tally, &mut on_event)
        } else {
            histories::check(file, &options, &mut tally, &mut on_event)
        };
        match read {
            Ok(()) => {}
            Err(error) if args.files.len() == 1 => return Err(error),
            Err(error) => {
                err(&format!("error: {error}\n"));
                codes.push(error.code);
            }
        }
    }
    codes.push(tally.exit_code());
    if args.format == Format::Human {
        out(&table.render(&tally));
    }
    Ok(worst(codes))
}
