"""The switches. README.md names the report behind each."""

import os

BUG = os.environ.get("BUG", "none")
if BUG not in {"none", "alder", "birch", "cedar", "elm", "fir", "hazel", "larch", "maple"}:
    raise SystemExit(f"unknown BUG: {BUG}")

LEAK_POOL_SLOT = BUG == "alder"
KEEP_TORN_TAIL = BUG == "birch"
RESEND_COMMAND = BUG == "cedar"
ROLL_UP_BY_CLOCK = BUG == "elm"
RESOLVE_ONCE = BUG == "fir"
GIVE_UP_DELIVERY = BUG == "hazel"
LOCK_WITH_ROW = BUG == "larch"
LOAD_SCRIPT_ONCE = BUG == "maple"
