# Runs the same commands as a developer does. The steps are defined in ci/src/steps/table.rs.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 360 || 60 }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
          # The step `upgrade` builds the previous release.
          fetch-depth: 0
      - name: Install the toolchain of rust-toolchain.toml
        run: rustup toolchain install
      - name: Cache the built dependencies
        uses: Swatinem/rust-cache@v2
      # The `host` step would install these itself, but it does not run as root here.
      - name: Install the programs listed in ci/src/host.rs
        run: |
          sudo apt-get --quiet update
          sudo apt-get --quiet --yes --no-install-recommends install iproute2 nftables e2fsprogs xfsprogs btrfs-progs valgrind
      - name: Install the programs that ci/src/host.rs lists for the packages
        if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        # The runner has skopeo, buildah, podman, runc and jq.
        run: |
          sudo apt-get --quiet --yes --no-install-recommends install gcc-aarch64-linux-gnu libc6-dev-arm64-cross qemu-user \
            debootstrap debian-archive-keyring lintian systemd-container umoci kcat dnsmasq-base
      - name: Install micromamba, with which the tests install MinIO
        uses: mamba-org/setup-micromamba@v2
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: cargo ci
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: cargo ci --full
