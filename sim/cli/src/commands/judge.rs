//! `judge FILE...`: checks histories that were recorded elsewhere. Invalid input is reported on
//! stderr with its position, and the rest is still checked.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use histories::render::HistoryVerdictTable;
use histories::{self, HistoryCheckOutcome, HistoryVerdictTally};
use judge::Datum;
use judge::recorded::{self, Consistency, Model, Options};
use report::terminal::{print_stderr, print_stdout};
use runner::error::{Error, worst_exit_code};

use crate::args::OutputFormat;

/// The text after the options in `judge --help`.
const AFTER_HELP: &str = "\
The file format is detected from the content. Files may be gzipped.
  Jepsen and Maelstrom EDN    {:process 0, :type :invoke, :f :read, :value nil}, bare or in a list
  their logs and history.txt  INFO jepsen.util - 0 :invoke :read nil
  Porcupine test data         either of the above
  JSON events                 the same fields as in EDN, as bare objects or in an array
  JSONL                       see below

A failed operation (:fail) had no effect. One that timed out (:info) or never returned may take
effect at any later time, or never. A read of nil means that the value was absent. Use
`--failed-cas mismatch` for Porcupine's convention, and `--nil-read any` for that of Knossos.

The model is inferred from the operations. Independent objects are identified by `:key`, or by
values that all have the form [key value].
  register        read, write            cas-register   also cas [old new]
  kv              get, put, append, delete, cas, range [from to] -> [[key value]..]
  log             append, read           mutex          acquire, release
  set, counter    add, read              queue          enqueue, dequeue, drain
  kafka           send, poll, assign, subscribe
  multi-register  [[:read k v] [:write k v]..]
  list-append     [[:r k [v..]] [:append k v]..]        rw-register    [[:r k v] [:w k v]..]
Transactions are checked for serializability, sets for lost elements, counters for their bounds,
kafka for the anomalies below, and all other models for linearizability. The verdict is `valid` if
a property other than linearizability was checked, and `unknown` if no operation succeeded.
`--consistency durable` checks only that the reads marked :final? reflect every acknowledged write.
`--consistency stale-reads` allows a read of any age, but only of a state that the writes produce.
An invocation with `:after N` is ordered after the operation with `:index N`.

In JSONL, each line is one history and declares its own model, initial value and meaning of nil:
  {id, model, init, nil_read: \"absent\"|\"any\", format?: 1,
   ops: [{id, client?, key?, f, in: [..], out?, call, ret|null, status: \"ok\"|\"fail\"|\"unknown\"}]}

`call` and `ret` are positions in one total order of events. An operation that never returned or is
`unknown` may take effect at any later time, or never; one with status `fail` had no effect. `key`
identifies a register, key, log or topic. Either all operations have a `key` or none does (except
for kafka, see below). `init` is the initial value, or null for absent. With keys, it is either the
initial value of every key or an object with one value per key. If an ok read has a null or missing
`out`, the value was absent (nil_read \"absent\", the default) or is unconstrained (\"any\"). Any
other missing result is unconstrained. Unknown fields are rejected.

  register      read [] -> v, write [v]
  cas-register  also cas [old, new] -> bool
  kv            per key: get [] -> v, put [v], append [v]
  log           append [v] -> zero-based position, read [] -> [v..]
  kafka         send [partition, v] -> offset, poll [] -> [[partition, offset, v]..]
  others        as above; `in` holds the value, [old, new], [from, to] or the steps of a `txn`

In kv, `append` concatenates strings and pushes to lists; an absent value counts as empty.

A kafka operation without `key` names partitions in full, as \"topic/partition\", so one poll can
return records from several topics. If it uses the same partition name as an operation with `key`,
keys are treated as record keys and not as topics. A send that received no offset returns null, or
-1 as Kafka clients do.

The kafka anomalies are lost-write, duplicate, inconsistent-offsets, poll-skip, nonmonotonic-poll,
nonmonotonic-send, and:
  unseen      a send was acknowledged, but neither its record nor any later one was ever polled
  unsent      a record was polled before any client had sent it
  beyond-end  a record was polled beyond the end of the log: a later send got that offset or a
              lower one
As in Jepsen, a history should end with polls that drain its partitions, or it will report `unseen`.
After a poll with an unknown outcome, the client's next poll may skip ahead, but may not go back.

In the output, `prefix_events` is the number of events in the shortest failing prefix, and `op` is
the operation whose return ends that prefix. For `unseen`, that is the last return in the history.
`operations` has the ids of the operations that explain a violation. If linearizability was checked,
they are not linearizable by themselves.

Exit codes: 0 all linearizable or valid, 1 any violated, 6 any unknown, 65 invalid line or file.
If several apply, the lowest is used.";

/// The arguments of `judge`.
#[derive(Debug, Args)]
#[command(after_help = AFTER_HELP)]
pub struct JudgeArgs {
    /// History files, or `-` for standard input.
    #[arg(value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// The data model [default: inferred from the operations].
    #[arg(long, value_name = "MODEL", value_parser = named_value_parser(Model::ALL))]
    pub model: Option<Model>,
    /// The initial value, in EDN: 0, nil, '""'.
    #[arg(long, value_name = "VALUE", value_parser = recorded::parse_value)]
    #[arg(allow_negative_numbers = true)]
    pub init: Option<Datum>,
    /// The consistency level to check for transactions, sets, counters or queues; `durable` and
    /// `stale-reads` apply to every model.
    #[arg(long, value_name = "LEVEL", value_parser = named_value_parser(Consistency::ALL))]
    pub consistency: Option<Consistency>,
    /// What a failed cas means: `nothing` (it was not executed) or `mismatch` (it found a different
    /// value).
    #[arg(long, value_name = "MEANING", value_parser = ["nothing", "mismatch"])]
    #[arg(default_value = "nothing")]
    pub failed_cas: String,
    /// What a read of nil means: `absent` (there was no value) or `any` (it matches any value).
    #[arg(long, value_name = "MEANING", value_parser = ["absent", "any"], default_value = "absent")]
    pub nil_read: String,
    /// Follow one file as it is written, and stop at the first violation that no later line can
    /// undo. Also stops at the end of standard input, at the end of the list of operations, or
    /// after --idle.
    #[arg(long)]
    pub watch: bool,
    /// With --watch, treat the history as complete once the file has not grown for this many
    /// seconds.
    #[arg(long, value_name = "SECONDS", requires = "watch")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    pub idle: Option<u64>,
    /// The maximum number of search steps per history; beyond it, the verdict is unknown.
    #[arg(long, value_name = "N", default_value_t = ::judge::BUDGET)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=1_000_000_000_000))]
    pub budget: u64,
    /// The output format.
    #[arg(long, value_enum, default_value = "human")]
    pub format: OutputFormat,
}

fn named_value_parser<T: Copy + Send + Sync>(
    all: &'static [(&'static str, T)],
) -> impl TypedValueParser<Value = T> {
    let lookup = move |word: String| all.iter().find(|one| one.0 == word).map(|one| one.1);
    PossibleValuesParser::new(all.iter().map(|one| one.0))
        .try_map(move |word| lookup(word).ok_or("unknown"))
}

impl JudgeArgs {
    fn options(&self) -> Options {
        Options {
            model: self.model,
            init: self.init.clone(),
            consistency: self.consistency,
            budget: self.budget,
            failed_cas_compared: self.failed_cas == "mismatch",
            nil_reads_any: self.nil_read == "any",
        }
    }
}

/// Checks each history file and prints the verdicts.
pub(crate) fn cmd_judge(args: &JudgeArgs) -> Result<i32, Error> {
    if args.watch && args.files.len() > 1 {
        return Err(Error::usage("--watch takes exactly one file"));
    }
    let options = args.options();
    let idle = args.idle.map_or(Duration::MAX, Duration::from_secs);
    let mut tally = HistoryVerdictTally::default();
    let mut table = HistoryVerdictTable::default();
    let mut on_event = |event: HistoryCheckOutcome<'_>| match (event, args.format) {
        (HistoryCheckOutcome::BadLine(message), _) => print_stderr(&format!("error: {message}\n")),
        (_, OutputFormat::Json) => print_stdout(&histories::render::render_verdict_json(event)),
        (_, OutputFormat::Human) => table.add(event),
    };
    let mut codes = Vec::new();
    for file in &args.files {
        let read = if args.watch {
            histories::follow_history_file(file, idle, &options, &mut tally, &mut on_event)
        } else {
            histories::check_history_file(file, &options, &mut tally, &mut on_event)
        };
        match read {
            Ok(()) => {}
            Err(error) if args.files.len() == 1 && tally.checked == 0 => return Err(error),
            Err(error) => {
                print_stderr(&format!("error: {error}\n"));
                codes.push(error.exit_code);
            }
        }
    }
    codes.push(tally.exit_code());
    if args.format == OutputFormat::Human {
        print_stdout(&table.render(&tally));
    }
    Ok(worst_exit_code(codes))
}
