# Publishes the manual of `main` on GitHub Pages.
name: Manual

on:
  push:
    branches: [main]

permissions:
  contents: read

concurrency: manual

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install
      - run: cargo build --locked --package ringmain
      - run: ci/site
      - uses: actions/upload-pages-artifact@v3
        with:
          path: target/site/html
  publish:
    needs: build
    runs-on: ubuntu-24.04
    environment: github-pages
    permissions:
      pages: write
      id-token: write
    steps:
      - uses: actions/deploy-pages@v4
