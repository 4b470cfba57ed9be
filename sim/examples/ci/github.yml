# Sweeps a scenario for main and for pull requests. Copy this to .github/workflows/sweep.yml and fill in `env`.
# On main, any failure fails the job and is recorded. A pull request fails only on kinds of failure that main lacks.
name: sweep

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: sweep-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  WAVETANK_URL: URL     # URL of Wavetank's repository
  WAVETANK_REV: COMMIT  # the commit to build
  SCENARIO: mine.toml
  SEEDS: 0..10000
  SHRINK_FOR: 60s       # time to shrink one seed per kind of failure (at most three, new kinds first)

jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      # To test your own node, build your program into tool/bin/wavetank and append hashFiles of its sources to the
      # key. Use the same key in the other jobs.
      - id: program
        uses: actions/cache/restore@v5
        with:
          path: tool
          key: wavetank-${{ env.WAVETANK_REV }}
      - name: Build
        if: steps.program.outputs.cache-hit != 'true'
        env:
          RUSTFLAGS: --cfg madsim
        run: |
          rustup toolchain install 1.95.0 --profile minimal
          cargo +1.95.0 install --locked --git "$WAVETANK_URL" --rev "$WAVETANK_REV" --root tool wavetank
      - if: steps.program.outputs.cache-hit != 'true'
        uses: actions/cache/save@v5
        with:
          path: tool
          key: wavetank-${{ env.WAVETANK_REV }}
      - uses: actions/cache/restore@v5
        with:
          path: from-main
          key: main-${{ env.SCENARIO }}-${{ env.SEEDS }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: main-${{ env.SCENARIO }}-${{ env.SEEDS }}-
      - name: Kept plans, and seeds that have failed on main
        # Saved plans are replayed by a sweep, which needs at least one seed.
        run: |
          mkdir -p from-main
          [ -s from-main/seeds.txt ] || echo 0 > from-main/seeds.txt
          tool/bin/wavetank sweep "$SCENARIO" --seeds-from from-main/seeds.txt --known from-main/known.jsonl --new-only

  shard:
    needs: build
    if: ${{ !cancelled() }}
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        shard: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v6
      - uses: actions/cache/restore@v5
        with:
          path: tool
          key: wavetank-${{ env.WAVETANK_REV }}
          fail-on-cache-miss: true
      # A re-run job resumes where it stopped. Results can only be resumed with the same program and scenario.
      - id: begun
        uses: actions/cache/restore@v5
        with:
          path: shards
          key: shard-${{ matrix.shard }}-${{ github.sha }}-${{ hashFiles('tool/bin/wavetank') }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: shard-${{ matrix.shard }}-${{ github.sha }}-${{ hashFiles('tool/bin/wavetank') }}-
      - name: Sweep
        timeout-minutes: 50
        env:
          SHARD: ${{ matrix.shard }}
          SHARDS: ${{ strategy.job-total }}
        # Findings (exit codes 1 to 8) are ignored here. `merge` reports them once and decides the result.
        run: |
          unset GITHUB_ACTIONS GITHUB_STEP_SUMMARY
          tool/bin/wavetank sweep "$SCENARIO" --seeds "$SEEDS" --shard "$SHARD/$SHARDS" --out "shards/$SHARD" || [ $? -le 8 ]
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
          path: tool
          key: wavetank-${{ env.WAVETANK_REV }}
          fail-on-cache-miss: true
      - id: main
        uses: actions/cache/restore@v5
        with:
          path: from-main
          key: main-${{ env.SCENARIO }}-${{ env.SEEDS }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: main-${{ env.SCENARIO }}-${{ env.SEEDS }}-
      - uses: actions/download-artifact@v8
        with:
          pattern: shard-*
          path: shards
          merge-multiple: true
      - name: Merge
        env:
          KNOWN: ${{ github.event_name == 'pull_request' && '--new-only' || '--remember' }}
        run: |
          mkdir -p from-main found
          tool/bin/wavetank merge shards/* --out merged --known from-main/known.jsonl "$KNOWN" \
            --junit found/junit.xml --markdown found/failures.md --failed-seeds found/seeds.txt
      # The list keeps the latest 200 failed seeds, even after their cause is fixed.
      - name: Add the failed seeds to main's
        id: list
        if: ${{ !cancelled() && github.event_name == 'push' }}
        run: |
          touch from-main/seeds.txt
          awk '!seen[$0]++ && ++n <= 200' found/seeds.txt from-main/seeds.txt > from-main/seeds.new
          mv from-main/seeds.new from-main/seeds.txt
      - if: ${{ !cancelled() && steps.list.outcome == 'success' }}
        uses: actions/cache/save@v5
        with:
          path: from-main
          key: ${{ steps.main.outputs.cache-primary-key }}
      # Commit a plan to faults/plans together with its fix, and every sweep replays it.
      - name: Shrink
        if: ${{ failure() && hashFiles('found/failures.md') != '' }}
        run: |
          grep -oP -- '--seed \K\d+' found/failures.md | head -n 3 | while read -r seed; do
            tool/bin/wavetank shrink "$SCENARIO" --seed "$seed" --keep --budget "$SHRINK_FOR" || echo "seed $seed has no plan"
          done
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v7
        with:
          name: found
          path: |
            found
            faults/plans
          overwrite: true
