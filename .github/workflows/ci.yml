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
          # The step `released` reads the commit of the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - name: Prepare the container
        run: |
          # Debian 12 has GCC 12. The tests link with Debian's libraries, hence the sysroot.
          micromamba create --yes --quiet --prefix /opt/gcc --channel conda-forge gcc_impl_linux-64=16
          arch=x86_64-linux-gnu
          flags="--sysroot=/ -isystem /usr/include/$arch -B/usr/lib/$arch -L/usr/lib/$arch -L/lib/$arch"
          printf '#!/bin/sh\nexec /opt/gcc/bin/x86_64-conda-linux-gnu-gcc %s "$@"\n' "$flags" > /usr/local/bin/cc
          chmod +x /usr/local/bin/cc
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update -qq
          apt-get install -qq -y python3-venv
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
