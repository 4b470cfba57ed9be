"""Consumer groups of three members by Kafka's own clients, on one broker and on five: who reads what, and where one
goes on that comes back. A cell is `ok` if the client did all that its row says. Clients work side by side: mostly
they wait."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_INVALID, ConsumerGroupTopicPartitions, TopicPartition
from kafka import KafkaAdminClient
from kafka import TopicPartition as Part

from brokers import Brokers, until
from members import CLIENTS as FAILOVER_CLIENTS
from members import Member, admin_of, create, produce, together

PARTS = 6
CLIENTS = [*FAILOVER_CLIENTS, "platformatic"]
STATIC = ["kcat", "confluent", "kafka-python", "aiokafka"]
COOPERATIVE = ["kcat", "confluent", "kafka-python"]


def exactly(members, numbers, old=-1):
    """All of them were read once by one of those members, who then stop. Up to `old`, nothing counts."""
    def read():
        return [number for member in members for number in member.read if number > old]

    until(f"{len(numbers)} records", lambda: len(read()) >= len(numbers), 30,
          lambda: f"but {[(member.process.poll(), len(member.read), member.said[-2:]) for member in members]}")
    for member in members:
        member.stop()
    if sorted(read()) != list(numbers):
        right = len(set(read()) & set(numbers))
        raise RuntimeError(f"{len(read())} records read, {right} of {len(numbers)} as written")


class Story:
    """What one client does in groups. Each method is a row."""

    def __init__(self, client, servers):
        self.client, self.servers, self.topic = client, servers, f"groups-{client}"
        self.written, self.members = 0, []

    def start(self, group, **asks):
        member = Member(self.client, self.servers, self.topic, f"{self.client}-{group}", **asks)
        self.members.append(member)
        return member

    def writes(self, count):
        numbers = range(self.written, self.written + count)
        self.written += count
        produce(self.servers, self.topic, numbers)
        return numbers

    def goes_on(self, group, **asks):
        """Three read each record once; one that comes later begins where they have committed."""
        three = [self.start(group, **asks) for _ in range(3)]
        together(three, PARTS)
        exactly(three, range(0, self.writes(2000).stop))
        exactly([self.start(group, **asks)], self.writes(500))

    def commits_at_intervals(self):
        self.goes_on("interval")

    def commits_by_hand(self):
        self.goes_on("hand", by_hand=True)

    def begins_at_the_end(self):
        """`latest`: nothing of what was there, all from the first one on that comes."""
        old, member = self.written, self.start("latest", reset="latest")
        together([member], PARTS)
        # The client looks up the end of each partition separately, some time after the assignment.
        until("a new record of each partition", lambda: self.writes(PARTS) and len(member.partitions_read) == PARTS, 30)
        last = self.writes(50)
        until("the last records", lambda: set(last) <= set(member.read), 30)
        member.stop()
        if min(member.read) < old or len(set(member.read)) != len(member.read):
            raise RuntimeError(f"read {min(member.read)}, and {old} were there before")

    def begins_nowhere(self):
        """`none`: who has no offset is told so."""
        member = self.start("none", reset="error" if self.client in ["kcat", "confluent"] else "none")
        member.process.wait(30)
        if member.ended() == 0 or "offset" not in str(member.said).lower() or member.read:
            raise RuntimeError(f"ended with {member.process.returncode}: {member.said}")

    def keeps_its_parts(self):
        """Who has a name of its own and comes back within its session has what it had; others notice nothing."""
        three = [self.start("static", instance=f"i{number}") for number in range(3)]
        together(three, PARTS)
        for gone in range(3):
            others = [member for member in three if member is not three[gone]]
            before, had = [len(member.held) for member in others], three[gone].held[-1]
            three[gone].kill()
            three[gone] = self.start("static", instance=f"i{gone}")
            together(three, PARTS)
            if three[gone].held[-1] != had or before != [len(member.held) for member in others]:
                raise RuntimeError(f"had {set(had)}, has {set(three[gone].held[-1])}; {before}")
        exactly(three, self.writes(100), old=self.written - 101)

    def cooperates(self):
        """Who joins later takes parts from others, who go on with the rest."""
        two = [self.start("cooperative", cooperative=True) for _ in range(2)]
        together(two, PARTS)
        kept = [member.held[-1] for member in two]
        three = [*two, self.start("cooperative", cooperative=True)]
        together(three, PARTS)
        for member, had in zip(two, kept):
            if not member.held[-1] < had or frozenset() in member.held[member.held.index(had):]:
                raise RuntimeError(f"held {list(map(set, member.held))}")
        exactly(three, range(0, self.writes(100).stop))


ROWS = {
    "three read, commit at intervals, go on": (Story.commits_at_intervals, CLIENTS),
    # This row rebalances with a backlog. platformatic does not wait for its buffered records then, so it repeats some.
    "three read, commit by hand, go on": (Story.commits_by_hand, ["confluent", "kafka-python", "aiokafka", "kafkajs"]),
    "begins at the end": (Story.begins_at_the_end, CLIENTS),
    "begins nowhere": (Story.begins_nowhere, STATIC),
    "static member keeps its partitions": (Story.keeps_its_parts, STATIC),
    "cooperative rebalance": (Story.cooperates, COOPERATIVE),
}


def cells(client, servers):
    """Of each row: why it failed, if it did."""
    story, found = Story(client, servers), {}
    for row, (what, clients) in ROWS.items():
        if client not in clients:
            continue
        begin = time.monotonic()
        try:
            what(story)
            found[row] = ""
        except Exception as why:
            found[row] = f"after {time.monotonic() - begin:.0f} s: {why}"
        for member in story.members:
            member.kill()
        story.members.clear()
    return found


def administers(admin, servers):
    """What Kafka's AdminClient shows of groups, and does to them; each step's name, and why it failed."""
    topic, group, idle = "groups-admin", "busy", "idle"
    create(admin, [topic], PARTS, 1)
    produce(servers, topic, range(600))
    parts = [TopicPartition(topic, part) for part in range(PARTS)]
    for name in [idle, group]:
        member = Member("confluent", servers, topic, name, by_hand=True)
        until("600 records", lambda: len(member.read) == 600)
        if name == idle:
            member.stop()

    def offsets(found=parts):
        asked = ConsumerGroupTopicPartitions(idle, found)
        told = admin.list_consumer_group_offsets([asked])[idle].result(10)
        return [part.offset for part in told.topic_partitions]

    def refusal(future):
        why = future.exception(10)
        return why and why.args[0].name()

    def listed():
        return {one.group_id: one.state.name for one in admin.list_consumer_groups().result(10).valid}

    def described():
        told = {name: future.result(10) for name, future in admin.describe_consumer_groups([group, idle]).items()}
        held = [len(one.assignment.topic_partitions) for one in told[group].members]
        return told[group].state.name, held, told[idle].state.name, len(told[idle].members)

    def altered(name, offset):
        wanted = [TopicPartition(topic, part, offset) for part in range(PARTS)]
        told = admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(name, wanted)])[name].result(10)
        return {part.error and part.error.name() for part in told.topic_partitions}

    def forgot():
        with KafkaAdminClient(bootstrap_servers=servers.split(",")) as other:
            other.delete_group_offsets(idle, [Part(topic, 0)])
        return offsets()[0]

    for what, look, wanted in [
        ("lists groups", lambda: {name: listed().get(name) for name in [group, idle]},
         {group: "STABLE", idle: "EMPTY"}),
        ("describes groups", described, ("STABLE", [PARTS], "EMPTY", 0)),
        ("lists offsets", lambda: sum(offsets()), 600),
        ("alters offsets", lambda: (altered(idle, 7), offsets()), ({None}, [7] * PARTS)),
        ("alters no member's offsets", lambda: altered(group, 7), {"UNKNOWN_MEMBER_ID"}),
        ("deletes an offset", forgot, OFFSET_INVALID),
        ("deletes no busy group", lambda: refusal(admin.delete_consumer_groups([group])[group]), "NON_EMPTY_GROUP"),
        ("deletes a group", lambda: (refusal(admin.delete_consumer_groups([idle])[idle]), idle in listed()),
         (None, False)),
    ]:
        try:
            found = look()
            yield what, "" if found == wanted else f"{found}, and not {wanted}"
        except Exception as why:
            yield what, str(why)
    member.stop()


def main():
    failures = []
    for count in map(int, sys.argv[1:] or [1, 5]):
        begin = time.monotonic()
        with Brokers(count, group_initial_delay="500ms") as brokers, ThreadPoolExecutor() as pool:
            servers = brokers.bootstrap
            admin = admin_of(brokers)
            create(admin, [f"groups-{client}" for client in CLIENTS], PARTS, min(count, 3))
            table = dict(zip(CLIENTS, pool.map(cells, CLIENTS, [servers] * len(CLIENTS))))
            print(f"\n{count} broker{'s' * (count > 1)}")
            print(f"{'':42}" + "".join(f"{client:>14}" for client in CLIENTS))
            for row in ROWS:
                said = [{None: "-", "": "ok"}.get(table[client].get(row), "error") for client in CLIENTS]
                print(f"  {row:40}" + "".join(f"{word:>14}" for word in said))
            failures += [f"{count} brokers, {client}, {row}: {why}"
                         for client, rows in table.items() for row, why in rows.items() if why]
            for what, why in administers(admin, servers):
                print(f"  AdminClient {what:28}{'error' if why else 'ok':>14}")
                failures += [f"{count} brokers, AdminClient {what}: {why}"] * bool(why)
        print(f"  {time.monotonic() - begin:.0f} s", flush=True)
    for failure in failures:
        print(failure)
    sys.exit(bool(failures))


main()
