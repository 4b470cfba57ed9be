#!/usr/bin/env bash
# Submits the shards of job.sh as a Slurm array, and a job that merges them once every shard has ended, in whatever
# way. Run it in a directory that all nodes share; the summary is then in $OUT/merge.log.
#
#   SCENARIO=mine.toml SEEDS=0..1000000 SHARDS=100 ./slurm.sh         all shards
#   SCENARIO=mine.toml SEEDS=0..1000000 SHARDS=100 ./slurm.sh 7,12    these again: they go on where they were
#   STORM='--save db.toml -- redis-server --appendonly yes' BUDGET=10min ./slurm.sh
set -euo pipefail
export SHARDS=${SHARDS:-10} CORES=${CORES:-4} OUT=${OUT:-sweep}
job=$(dirname "$0")/job.sh
shards=${1:-1-$SHARDS}
submit=(sbatch --parsable --job-name=wavetank --time="${SBATCH_TIMELIMIT:-1:00:00}" --requeue --cpus-per-task="$CORES")

mkdir -p "$OUT"
# A shard that never starts must not count as finished because of an earlier job.
for range in $(tr , ' ' <<< "${shards%\%*}"); do
    for shard in $(seq "${range%-*}" "${range#*-}"); do rm -f "$OUT/$shard.done"; done
done
array=$("${submit[@]}" --array="$shards" --mem="$((CORES + 1))G" --output="$OUT/%a.log" --open-mode=append \
    --wrap "exec ${job@Q} shard \$SLURM_ARRAY_TASK_ID --jobs $CORES --memory 1GiB")
# `merge` holds 0.4 kB per seed, and replays failures to find their causes.
merge=$("${submit[@]}" --dependency="afterany:${array%;*}" --mem="${MERGE_MEMORY:-4G}" --output="$OUT/merge.log" \
    --open-mode=truncate --wrap "exec ${job@Q} merge")
echo "array ${array%;*} merge ${merge%;*}"
