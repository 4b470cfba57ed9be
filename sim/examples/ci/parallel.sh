#!/usr/bin/env bash
# Runs the shards of job.sh under GNU parallel, merges them, and exits with the merge's code. Run it again to finish
# what is missing. Arguments go to parallel; other machines need the programs and this directory at the same paths.
#
#   SCENARIO=mine.toml SEEDS=0..100000 SHARDS=20 ./parallel.sh --sshlogin one,two,three --workdir "$PWD"
#   STORM='--save db.toml -- redis-server --appendonly yes' BUDGET=10min ./parallel.sh
set -euo pipefail
export SHARDS=${SHARDS:-10} OUT=${OUT:-sweep}
job=$(realpath "$(dirname "$0")/job.sh")

mkdir -p "$OUT"
rm -f "$OUT"/*.done
# A shard takes all cores of its machine, so each gets one at a time. What they found, or left undone, `merge` tells.
seq "$SHARDS" | parallel --jobs 1 --joblog "$OUT/jobs.log" --quote \
    --env WAVETANK,SCENARIO,STORM,BUDGET,SEEDS,SHARDS,FLAGS,OUT,BASELINE,SEARCH,REMEMBER "$@" \
    "$job" shard {} > "$OUT/shards.log" || true
exec "$job" merge
