# Runs the same checks as a developer does. Root is required for the test hosts, which are network namespaces.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      - name: Install the toolchain
        run: |
          rustup toolchain install 1.100 --profile minimal --component clippy,rustfmt
          rustup default 1.100
          cargo install --locked cargo-nextest
      - name: Run all checks
        run: sudo --preserve-env env "PATH=$PATH" .ci/run
