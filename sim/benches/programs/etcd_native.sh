#!/usr/bin/env bash
# Runs the cluster and the clients of etcd.toml on this machine's loopback addresses, without faults.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
hosts=(127.0.45.1 127.0.45.2 127.0.45.3)
directory=$(mktemp -d)
cd "$directory"
members=()
trap 'kill -KILL "${members[@]}"; wait 2> /dev/null; rm -rf "$directory"' EXIT
for host in "${hosts[@]}"; do
    LISTEN_ADDRESS=$host "$here/etcd.sh" "$host" "${hosts[@]}" &> /dev/null &
    members+=($!)
done
sleep 3
for phase in load after; do
    clients=()
    for client in 0 1 2; do
        WAVETANK_PHASE=$phase WAVETANK_CLIENT=$client "$here/register.py" "${hosts[@]}" > /dev/null &
        clients+=($!)
    done
    for client in "${clients[@]}"; do wait "$client"; done
done
