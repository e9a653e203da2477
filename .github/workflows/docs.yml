# Checked with actionlint, but never run. See Workflows in CONTRIBUTING.md.
name: docs

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  docs:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      - run: ./dev docs
      - uses: actions/upload-artifact@v4
        with:
          name: manual
          path: ~/.cache/bessemer/docs/site
          if-no-files-found: error
