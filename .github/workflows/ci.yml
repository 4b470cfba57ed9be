# The gate for every change, with the slow steps that a pull request can affect. All slow steps run every night,
# with fresh seeds, and before a release.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 3 * * *"
  workflow_call:
    inputs:
      release:
        type: boolean
        required: true

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The tests run the servers of Debian 12, and need network namespaces and `perf trace`.
    container:
      image: rust:1.100.1-bookworm
      options: --privileged --init --volume /sys/kernel/tracing:/sys/kernel/tracing
    steps:
      - uses: actions/checkout@v6
        with:
          # The compatibility checks read the released commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Prepare the container
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -qq -y python3-pip python3-venv default-jdk-headless
      # The builds of dependencies. Pull requests read what the nightly run has saved, and a release starts from nothing.
      - uses: Swatinem/rust-cache@v2
        if: ${{ !inputs.release }}
        with:
          key: ${{ github.event_name == 'push' && 'gate' || 'slow' }}
          workspaces: |
            . -> target
            . -> target/real
          save-if: ${{ github.ref == 'refs/heads/main' }}
      - name: Run CI
        env:
          MODE: >-
            ${{ inputs.release && '--release'
            || github.event_name == 'schedule' && '--nightly'
            || github.event_name == 'pull_request' && format('--full --since {0}', github.event.pull_request.base.sha)
            || '' }}
        run: echo "$MODE" | xargs .ci/run --keep-going
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: logs
          path: target/ci
