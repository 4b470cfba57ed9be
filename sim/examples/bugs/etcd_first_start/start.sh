#!/bin/sh
# Starts etcd, waits until it is healthy, and stops it. Fails if etcd exits or is not healthy after 30 s.
etcd --data-dir state --log-level error &
for _ in $(seq 300); do
    if curl -fs --noproxy '*' http://127.0.0.1:2379/health; then
        kill $!
        wait
        exit 0
    fi
    kill -0 $! 2>/dev/null || exit 1
    sleep 0.1
done
kill -KILL $!
exit 1
