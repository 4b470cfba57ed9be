"""Forwarding through a circuit breaker."""

import threading
import time
from typing import Any

import web

FAILURE_THRESHOLD = 5
OPEN_SECONDS = 5


class Breaker:
    def __init__(self) -> None:
        self.failures = 0
        self.since = 0.0

    def is_open(self) -> bool:
        return self.failures >= FAILURE_THRESHOLD

    def admit(self) -> bool:
        """An open breaker lets one probe through after each wait."""
        if self.is_open():
            if time.monotonic() - self.since < OPEN_SECONDS:
                return False
            self.since = time.monotonic()
        return True

    def record(self, success: bool) -> None:
        self.failures = 0 if success else self.failures + 1
        self.since = time.monotonic()


class Upstream:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.breaker = Breaker()
        self.in_rotation = True

    def request(self, server: web.Address, method: str, path: str, body: object) -> Any:
        with self.lock:
            if not (self.in_rotation and self.breaker.admit()):
                raise ConnectionError("no upstream is ready")
        success = False
        try:
            answer = web.request(server, method, path, body)
            success = True
            return answer
        finally:
            with self.lock:
                self.breaker.record(success)
                self.in_rotation = not self.breaker.is_open()
