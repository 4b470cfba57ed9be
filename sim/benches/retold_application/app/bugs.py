"""The switches. README.md names the report behind each."""

import os

BUG = os.environ.get("BUG", "none")
FIRST_SET = {"alder", "birch", "cedar", "elm", "fir", "hazel", "larch", "maple"}
SECOND_SET = {"oak", "pine", "rowan", "spruce", "teak", "walnut", "willow", "yew"}
THIRD_SET = {"ash", "beech", "holly", "juniper", "linden", "olive", "poplar", "sorrel"}
if BUG not in {"none", *FIRST_SET, *SECOND_SET, *THIRD_SET}:
    raise SystemExit(f"unknown BUG: {BUG}")

LEAK_POOL_SLOT = BUG == "alder"
KEEP_TORN_TAIL = BUG == "birch"
RESEND_COMMAND = BUG == "cedar"
ROLL_UP_BY_CLOCK = BUG == "elm"
RESOLVE_ONCE = BUG == "fir"
GIVE_UP_DELIVERY = BUG == "hazel"
LOCK_WITH_ROW = BUG == "larch"
LOAD_SCRIPT_ONCE = BUG == "maple"

END_LOOP_ON_ERROR = BUG == "oak"
DEQUEUE_FOR_GOOD = BUG == "pine"
REWRITE_IN_PLACE = BUG == "rowan"
REPEAT_COMMIT = BUG == "spruce"
WAIT_FOREVER = BUG == "teak"
CHECKPOINT_APART = BUG == "walnut"
IGNORE_STATUS = BUG == "willow"
DROP_UPSTREAM = BUG == "yew"

TRUST_PID_FILE = BUG == "ash"
SKIP_SYNC = BUG == "beech"
MARK_SEEN_FIRST = BUG == "holly"
SELECT_ONCE = BUG == "juniper"
KEEP_WRITE_ERROR = BUG == "linden"
STAMP_ONCE = BUG == "olive"
REUSE_AFTER_TIMEOUT = BUG == "poplar"
MIGRATE_PIECEMEAL = BUG == "sorrel"
