#!/bin/sh
# Runs Redis so that every acknowledged write survives a power loss.
set -eu
cd "${DATA:-/data}"

# Redis does not sync the name of this directory.
mkdir -p appendonlydir
sync .
# A power loss can leave garbage after the last synced command, and Redis would refuse to load it.
manifest=appendonlydir/appendonly.aof.manifest
[ ! -e $manifest ] || echo y | redis-check-aof --fix $manifest || true

exec redis-server --appendonly yes --appendfsync always --aof-use-rdb-preamble no --save '' --protected-mode no \
    --timeout 30 "$@"
