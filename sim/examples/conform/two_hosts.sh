#!/bin/sh
# Runs both halves of tcp.py against the real kernel, in two network namespaces joined by a veth pair.
# Usage: unshare --user --map-root-user --net --pid --fork --mount-proc two_hosts.sh
set -eu
here=$(dirname "$0")

if [ "${1:-}" = serve ]; then
    until ip link show server > /dev/null 2>&1; do sleep 0.05; done
    ip address add 10.0.0.1/24 dev server
    ip link set server up
    outage='ip address flush dev server; sleep 5; ip address add 10.0.0.1/24 dev server'
    exec python3 "$here/tcp.py" serve sh -c "$outage"
fi

unshare --net sh "$0" serve &
until [ "$(readlink "/proc/$!/ns/net")" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
ip link add name client type veth peer name server address 02:00:00:00:00:01 netns "$!"
ip address add 10.0.0.2/24 dev client
ip link set client up
# Without a permanent entry, the outage would be reported as an unreachable host.
ip neighbour add 10.0.0.1 lladdr 02:00:00:00:00:01 dev client nud permanent
python3 "$here/tcp.py" ask 10.0.0.1
