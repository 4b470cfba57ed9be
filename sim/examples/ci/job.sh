#!/usr/bin/env bash
# The steps of a sharded sweep or storm, on any engine. The other files in this directory schedule them.
#
#   job.sh shard N [FLAG...]   runs or resumes shard N
#   job.sh merge               merges the shards; its exit code is the result of the job
#   job.sh shrink              saves plans for up to three of the merged failures in faults/plans
set -euo pipefail

# STORM, FLAGS and MERGE_FLAGS are split and unquoted as in a shell. Paths are the same on every machine.
: "${WAVETANK:=wavetank}"
: "${SCENARIO:=swarm}"    # a scenario, a node or `all`
: "${STORM:=}"            # or the arguments of a storm: --save db.toml --speaks redis --port 6379 -- ./db
: "${BUDGET:=}"           # the wall-clock time per shard, such as 10min
: "${SEEDS:=}"            # A..B; by default 0..10000, or as many as BUDGET allows
: "${SHARDS:=10}"
: "${FLAGS:=}"            # more flags for the shards, such as --set
: "${MERGE_FLAGS:=}"      # more flags for the merge, such as --vacuous-max
: "${OUT:=sweep}"         # the results of one commit
: "${FOUND:=$OUT/found}"  # receives junit.xml, failures.md and seeds.txt
: "${SHRINK_FOR:=60s}"    # the time per plan
# Optional files that outlive the job.
: "${KNOWN:=}"            # main's failures
: "${BASELINE:=}"         # main's metrics
: "${SEARCH:=}"           # the sites at which earlier jobs have aimed faults
: "${REMEMBER:=false}"    # `true` on main, to write KNOWN and BASELINE instead of comparing with them

case $REMEMBER in
    true | false) ;;
    *) echo "REMEMBER is '$REMEMBER'; set it to true or false" >&2; exit 64 ;;
esac
flags=()
[ -z "$SEARCH" ] || flags+=("--search=$SEARCH")
[ -z "$BASELINE" ] || flags+=(--baseline "$BASELINE")

shard() {
    local number=$1 command code=0
    rm -f "$OUT/$number.done"
    [ -n "$SEEDS$BUDGET" ] || SEEDS=0..10000
    [ -z "$SEEDS" ] || flags+=(--seeds "$SEEDS")
    [ -z "$BUDGET" ] || flags+=(--budget "$BUDGET")
    # A shard does not write the baseline, but runs enough seeds for one.
    [ -z "$BASELINE" ] || [ "$REMEMBER" = false ] || flags+=(--remember)
    flags+=(--shard "$number/$SHARDS" --out "$OUT/$number" "${@:2}")
    eval "flags+=($FLAGS)"
    command=(sweep "$SCENARIO" "${flags[@]}")
    [ -z "$STORM" ] || eval "command=(storm \"\${flags[@]}\" $STORM)"
    trap : TERM  # outlive the shard, or the engine would lose track of it
    "$WAVETANK" "${command[@]}" || code=$?
    # Exit codes up to 8 are verdicts. After any other, the directory may still hold an earlier build's results.
    [ "$code" -gt 8 ] || touch "$OUT/$number.done"
    return "$code"
}

merge() {
    local number finished=()
    rm -rf "$OUT/all" "$FOUND"/{junit.xml,failures.md,seeds.txt}
    # `wavetank merge` names the shards that are left out here, and does not pass without them.
    for number in $(seq "$SHARDS"); do
        if [ -e "$OUT/$number.done" ]; then
            finished+=("$OUT/$number")
        else
            echo "shard $number did not finish; see its log, and run it again" >&2
        fi
    done
    if [ ${#finished[@]} = 0 ]; then
        echo "no shard finished; if the code has changed since $OUT was written, delete it or set another OUT" >&2
        return 65
    fi
    [ -z "$KNOWN" ] || flags+=(--known "$KNOWN")
    if [ "$REMEMBER" = true ]; then
        [ -z "$KNOWN$BASELINE" ] || flags+=(--remember)
    else
        [ -z "$KNOWN" ] || flags+=(--new-only)
    fi
    eval "flags+=($MERGE_FLAGS)"
    "$WAVETANK" merge "${finished[@]}" --out "$OUT/all" "${flags[@]}" \
        --junit "$FOUND/junit.xml" --markdown "$FOUND/failures.md" --failed-seeds "$FOUND/seeds.txt"
}

shrink() {
    local replay
    # The report has a `run` command for each cause, new ones first. `shrink` takes the same arguments.
    # shellcheck disable=SC2016  # the backticks are Markdown
    sed -nE 's/ --recorded-by [^ `]+//; s/^ *`[^`]* run ([^`]* --seed [^`]*)`$/\1/p' "$FOUND/failures.md" | sed -n 1,3p |
        while read -r replay; do
            xargs "$WAVETANK" shrink --keep --budget "$SHRINK_FOR" <<< "$replay" || echo "no plan for $replay"
        done
}

case ${1:-} in
    shard | merge | shrink) "$@" ;;
    *) echo "Usage: job.sh shard N [FLAG...] | merge | shrink" >&2; exit 64 ;;
esac
