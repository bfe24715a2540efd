name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests compare with ZooKeeper 3.8, which this release of Debian has.
    container:
      image: buildpack-deps:bookworm
      # Tests leave orphans, which an init process must reap, and mount file systems in their own namespaces.
      options: --init --cap-add SYS_ADMIN --security-opt apparmor=unconfined
    timeout-minutes: 40
    steps:
      - uses: actions/checkout@v4
        with:
          # packaging/version counts the commits since the last release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      # With these two, tests/Lint installs its tools in their pinned versions.
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs
          path: TestResults
