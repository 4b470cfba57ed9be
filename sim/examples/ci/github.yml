# Runs a sweep or a storm for main, for pull requests, and on new seeds every night. Copy this to
# .github/workflows/sweep.yml and job.sh to .github/job.sh, and fill in `env` and the job `build`.
# On main, any failure fails the job and is recorded. The others fail only on what is new or slower than on main.
name: sweep

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: 17 2 * * *

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:  # job.sh describes these variables
  WAVETANK: build/bin/wavetank
  SCENARIO: mine.toml
  STORM: ""
  SEEDS: 0..10000
  BUDGET: ""
  NIGHTLY_BUDGET: 30min
  SHARDS: 4
  SHRINK_FOR: 60s
  OUT: shards
  FOUND: found
  KNOWN: from-main/known.jsonl
  BASELINE: from-main/baseline.jsonl
  SEARCH: from-main/sites.txt
  REMEMBER: ${{ github.event_name == 'push' && 'true' || 'false' }}

jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      # Every job gets this directory, because shards can only be merged and resumed with identical programs.
      - id: build
        uses: actions/cache/restore@v5
        with:
          path: build
          key: build-${{ github.run_id }}
      - if: steps.build.outputs.cache-hit != 'true'
        uses: OWNER/REPOSITORY/.github/actions/install@v0.3.0  # Wavetank's repository, and a release
        with:
          directory: build
      - name: Build
        if: steps.build.outputs.cache-hit != 'true'
        run: echo "Build the programs under test into build/ here. For a node of your own, also set WAVETANK."
      - if: steps.build.outputs.cache-hit != 'true'
        uses: actions/cache/save@v5
        with:
          path: build
          key: build-${{ github.run_id }}
      - uses: actions/cache/restore@v5
        with:
          path: from-main
          key: ${{ github.workflow }}-main-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ github.workflow }}-main-
      - name: Kept plans, and seeds that have failed on main
        if: env.STORM == ''  # a storm takes no list of seeds; `merge` replays its plans
        # Saved plans are replayed by a sweep, which needs at least one seed.
        run: |
          mkdir -p from-main
          [ -s from-main/seeds.txt ] || echo 0 > from-main/seeds.txt
          eval "set -- $FLAGS"
          "$WAVETANK" sweep "$SCENARIO" --seeds-from from-main/seeds.txt ${KNOWN:+--known "$KNOWN" --new-only} "$@"

  shard:
    needs: build
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]  # as many as SHARDS
    steps:
      - uses: actions/checkout@v6
      - uses: actions/cache/restore@v5
        with:
          path: build
          key: build-${{ github.run_id }}
          fail-on-cache-miss: true
      - uses: actions/cache/restore@v5
        with:
          path: from-main
          key: ${{ github.workflow }}-main-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ github.workflow }}-main-
      # A re-run job resumes where it stopped.
      - id: begun
        uses: actions/cache/restore@v5
        with:
          path: shards
          key: shard-${{ matrix.shard }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: shard-${{ matrix.shard }}-${{ github.run_id }}-
      - name: Sweep
        timeout-minutes: 50
        env:
          SHARD: ${{ matrix.shard }}
        # Findings (exit codes 1 to 8) are ignored here. `merge` reports them once and decides the result.
        run: |
          unset GITHUB_ACTIONS GITHUB_STEP_SUMMARY
          if [ "$GITHUB_EVENT_NAME" = schedule ]; then
            export SEEDS=${GITHUB_RUN_NUMBER}000000000..${GITHUB_RUN_NUMBER}999999999 BUDGET=$NIGHTLY_BUDGET
          fi
          bash .github/job.sh shard "$SHARD" || [ $? -le 8 ]
      - if: always() && steps.begun.outcome == 'success'
        uses: actions/cache/save@v5
        with:
          path: shards
          key: ${{ steps.begun.outputs.cache-primary-key }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: shard-${{ matrix.shard }}
          path: shards
          overwrite: true
          retention-days: 7

  merge:
    needs: shard
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/cache/restore@v5
        with:
          path: build
          key: build-${{ github.run_id }}
          fail-on-cache-miss: true
      - id: main
        uses: actions/cache/restore@v5
        with:
          path: from-main
          key: ${{ github.workflow }}-main-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ${{ github.workflow }}-main-
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          path: shards
          merge-multiple: true
      - name: Merge
        run: |
          mkdir -p from-main
          bash .github/job.sh merge
      # The list keeps the latest 200 failed seeds, even after their cause is fixed.
      - name: Add the failed seeds to main's
        if: ${{ !cancelled() && github.event_name == 'push' && hashFiles('found/seeds.txt') != '' }}
        run: |
          touch from-main/seeds.txt
          awk '!seen[$0]++ && ++n <= 200' found/seeds.txt from-main/seeds.txt > from-main/seeds.new
          mv from-main/seeds.new from-main/seeds.txt
      # A nightly run changes only what the search has tried.
      - if: ${{ !cancelled() && github.event_name != 'pull_request' && hashFiles('found/seeds.txt') != '' }}
        uses: actions/cache/save@v5
        with:
          path: from-main
          key: ${{ steps.main.outputs.cache-primary-key }}
      # Commit a plan to faults/plans together with its fix, and every sweep replays it.
      - name: Shrink
        if: ${{ failure() && hashFiles('found/failures.md') != '' }}
        run: bash .github/job.sh shrink
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: found
          path: |
            found
            faults/plans
          overwrite: true
