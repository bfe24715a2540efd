name: platforms

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  smoke:
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2022, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - name: Commit under a lock on three servers, before and after a kill of the leader
        run: |
          dotnet build tests/Platforms -c Release
          dotnet tests/Platforms/bin/Release/net10.0/user.dll failover | tee "$RUNNER_TEMP/result"
          grep '^12 reserved' "$RUNNER_TEMP/result"
      - run: dotnet run -c Release --project src/Console -- lab run five-servers
      # The quick tier needs Linux.
      - if: runner.os == 'Linux'
        run: ./test
