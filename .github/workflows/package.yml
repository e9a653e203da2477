# Checked with actionlint, but never run. See Workflows in CONTRIBUTING.md.
name: package

on:
  push:
    tags: ['v*']
  workflow_dispatch:

permissions:
  contents: read

jobs:
  package:
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: ./dev package --out "$RUNNER_TEMP/packages"
      - run: ./dev package --target aarch64 --out "$RUNNER_TEMP/packages/aarch64"
      - run: ./dev package-client --out "$RUNNER_TEMP/packages"
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: ${{ runner.temp }}/packages
          if-no-files-found: error
