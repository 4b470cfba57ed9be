"""The matrix client x operation x compression, on one broker and on five. A cell is `ok` if the client ended in
time, if every record was read back as it was written, and, for who produces, if the batches lie in the broker's
files under the compression that was asked for: an old client that misses a version falls back in silence.

Then what is no matter of codecs: first records that may not be sent twice, requests that are too long, and how
soon clients end that want what there is not, and with which words."""

import random
import subprocess
import sys
import time
from pathlib import Path

import admin
from brokers import CODECS, Brokers

HERE = Path(__file__).parent
LIMIT = 30
# When the benchmark counts as hung. Its client is pure Python and sets the pace; its speed is printed, not judged.
BENCHMARK_LIMIT = 300
# How long a client may take to find out that it asks for what there is not.
SOON = 10

random.seed(7)
WORDS = [bytes(random.choices(b"abcdefghijklmnopqrstuvwxyz", k=random.randint(2, 12))) for _ in range(500)]
RECORDS = [b"%06d " % n + b" ".join(random.choices(WORDS, k=random.randint(0, 60))) for n in range(3000)]
TEXT = b"".join(record + b"\n" for record in RECORDS)


def python(script, *arguments):
    return [sys.executable, str(HERE / script), *arguments]


def producers(servers, topic, codec):
    yield "kcat", ["kcat", "-P", "-b", servers, "-t", topic, "-z", codec]
    yield "confluent, idempotent", python("client.py", "confluent", "produce", servers, topic, codec)
    yield "kafka-python", python("client.py", "kafka-python", "produce", servers, topic, codec)
    if codec in ["none", "gzip", "snappy"]:
        yield "kafkajs", ["node", str(HERE / "client.js"), servers, topic, codec]
    yield "platformatic", ["node", str(HERE / "platformatic.mjs"), "produce", servers, topic, codec]


def consumers(servers, topic):
    yield "kcat", ["kcat", "-C", "-b", servers, "-t", topic, "-o", "beginning", "-e", "-q"]
    yield "confluent, assigned", python("client.py", "confluent", "consume", servers, topic, "")
    yield "kafka-python", python("client.py", "kafka-python", "consume", servers, topic, "")


def run(command, text=b"", limit=LIMIT):
    """What it wrote, and why it failed if it did."""
    try:
        done = subprocess.run(command, input=text, capture_output=True, timeout=limit)
    except subprocess.TimeoutExpired:
        return b"", f"not done in {limit} s"
    said = done.stderr.decode(errors="replace").strip().splitlines()
    return done.stdout, "" if done.returncode == 0 else f"code {done.returncode}: {said[-1] if said else ''}"


def difference(text):
    lines = text.splitlines()
    if sorted(lines) == RECORDS:
        return ""
    return f"{len(lines)} records, {len(set(lines) & set(RECORDS))} of {len(RECORDS)} as written"


def columns(brokers, codec):
    """One column of the matrix: (client and operation, why it failed)."""
    servers = brokers.bootstrap
    for client, _ in producers("", "", codec):
        topic = f"{client.split(',')[0]}-{codec}"
        command = dict(producers(servers, topic, codec))[client]
        _, why = run(command, TEXT)
        if not why:
            text, why = run(dict(consumers(servers, topic))["kcat"])
            why = why or difference(text)
        found = {kind for _, _, kind, _ in brokers.batches(topic)}
        # A batch that compression would make longer may be left as it is.
        if not why and (codec not in found or found - {codec, "none"}):
            why = f"the files hold {', '.join(sorted(found)) or 'nothing'}"
        yield f"{client} produces", why
    for client, command in consumers(servers, f"kcat-{codec}"):
        text, why = run(command)
        yield f"{client} consumes", why or difference(text)


def others(brokers):
    """What it is, why it failed, and what was said."""
    servers = brokers.bootstrap
    refused = []
    for number in range(5):
        command = ["kcat", "-P", "-b", servers, "-t", f"new-{number}", "-X", "retries=0"]
        refused.append(run(command, b"first\n")[1])
    yield "kcat, first record, sent once", next(filter(None, refused), ""), "5 new topics"
    _, why = run(python("client.py", "confluent", "great", servers, "great", "zstd"))
    yield "confluent, 64 MiB, and 20 MB by zstd", why, "refused by code; taken"
    _, why = run(python("client.py", "kafka-python", "window", servers, "window", ""))
    yield "kafka-python, zstd with 128 MiB window", why, "taken"
    for client, command in {
        "confluent": python("client.py", "confluent", "transaction", servers, "", ""),
        "kafka-python": python("client.py", "kafka-python", "transaction", servers, "", ""),
        "kafkajs": ["node", str(HERE / "client.js"), servers, "", "transaction"],
    }.items():
        begin = time.monotonic()
        _, said = run(command)
        spent, why = time.monotonic() - begin, ""
        if spent > SOON or "ransaction" not in said and "coordinator" not in said:
            why = f"after {spent:.0f} s: {said}"
        yield f"{client} wants a transaction", why, said.partition(": ")[2][:100]


def benchmark(brokers):
    """kafka-python's own: 100,000 records of 1 kB, and reads them back."""
    servers = brokers.bootstrap.split(",")
    common = ["--bootstrap-servers", *servers, "--topic", "benchmark", "--num-records", "100000"]
    module = [sys.executable, "-m", "kafka.benchmarks."]
    produce = [*module[:2], module[2] + "producer_performance", *common, "--record-size", "1000"]
    consume = [*module[:2], module[2] + "consumer_performance", *common]
    for what, command, wanted in [("produces", produce, "100000 suceeded, 0 failed"),
                                  ("consumes", consume, "Consumed 100000 records")]:
        begin = time.monotonic()
        text, why = run(command, limit=BENCHMARK_LIMIT)
        said = text.decode()
        if not why and wanted not in said:
            why = said.strip()[-200:]
        spent = said.rpartition("Execution time: ")[2].partition(" ")[0]
        rate = f"{100_000 / float(spent):.0f} records/s" if not why else ""
        yield f"benchmark {what}", why, rate or f"{time.monotonic() - begin:.0f} s"


def main():
    failures = []
    for count in [1, 5]:
        begin, table = time.monotonic(), {}
        with Brokers(count) as brokers:
            for codec in CODECS:
                for row, why in columns(brokers, codec):
                    table.setdefault(row, {})[codec] = "error" if why else "ok"
                    if why:
                        failures.append(f"{count} brokers, {row}, {codec}: {why}")
            print(f"\n{count} broker{'s' * (count > 1)}\n{'':32}" + "".join(f"{codec:>8}" for codec in CODECS))
            for row, cells in table.items():
                print(f"  {row:30}" + "".join(f"{cells.get(codec, '-'):>8}" for codec in CODECS))
            for row, why, said in others(brokers):
                print(f"  {row:42} {'error' if why else 'ok'}   {said}")
                if why:
                    failures.append(f"{count} brokers, {row}: {why}")
            for row, why, rate in benchmark(brokers):
                print(f"  kafka-python {row:29} {'error' if why else 'ok'}   {rate}")
                if why:
                    failures.append(f"{count} brokers, {row}: {why}")
        print(f"  {time.monotonic() - begin:.0f} s", flush=True)
    failures += admin.main()
    for failure in failures:
        print(failure)
    sys.exit(bool(failures))


main()
