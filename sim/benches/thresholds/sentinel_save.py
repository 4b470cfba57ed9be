"""Makes redis SAVE a number of keys while a sentinel watches it, and prints the sentinel's log.

It runs both natively and on a simulated host. Arguments: the number of keys, and the port of redis.
"""

import random
import subprocess
import sys
import tempfile
import time
from pathlib import Path

DOWN_AFTER_MS = 500


def ask(port: int, *command: str) -> str:
    return subprocess.run(["redis-cli", "-p", str(port), *command], capture_output=True, text=True).stdout.strip()


def main() -> None:
    keys, port = sys.argv[1], int(sys.argv[2])
    # In memory, so that only computation is compared.
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        options = ["--port", str(port), "--dir", directory, "--save", "", "--enable-debug-command", "yes"]
        servers = [subprocess.Popen(["redis-server", *options], stdout=subprocess.DEVNULL)]
        while ask(port, "ping") != "PONG":
            time.sleep(0.05)
        ask(port, "debug", "populate", keys)
        settings = Path(directory, "sentinel.conf")
        settings.write_text(
            f"port {port + 1}\nsentinel monitor main 127.0.0.1 {port} 2\n"
            f"sentinel down-after-milliseconds main {DOWN_AFTER_MS}\n"
        )
        servers.append(subprocess.Popen(["redis-sentinel", str(settings)]))
        # The result depends on how soon the next ping comes.
        time.sleep(1 + random.random())
        started = time.monotonic()
        ask(port, "save")
        print(f"SAVE blocked redis for {time.monotonic() - started:.3f} s", flush=True)
        time.sleep(0.3)
        for server in servers:
            server.kill()
            server.wait()


if __name__ == "__main__":
    main()
