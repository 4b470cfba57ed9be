# A tag such as v0.3.0 runs all of CI, builds the packages, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with:
      release: true

  package:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - name: Check that the tag is the version in Cargo.toml
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: sudo apt-get update -qq && sudo apt-get install -qq -y patchelf
      - run: rustup toolchain install
      - run: .ci/package
      - name: Run a program under Docker's default profile
        run: |
          docker run --rm -v "$PWD/target/package:/packages:ro" debian:12 sh -c \
            'dpkg -i /packages/*.deb && wavetank storm --client true --seed 0 --calm --duration 1s -- sleep 1000'
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/package
          if-no-files-found: error

  draft:
    needs: [ci, package]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: packages
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          tree=$GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag \
            --notes "See [installation]($tree/sim/docs/install.md) and the [changelog]($tree/CHANGELOG.md)." ./*
