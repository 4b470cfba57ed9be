#!/bin/sh
# Starts Redis in the background and waits until it answers. Fails if the server exits.
redis-server --bind 127.0.0.1 --loglevel warning --save '' --appendonly "${APPENDONLY:-no}" --appendfsync always >&2 &
until [ "$(redis-cli ping 2>/dev/null)" = PONG ]; do
    kill -0 $! 2>/dev/null || exit 1
    sleep 0.1
done
