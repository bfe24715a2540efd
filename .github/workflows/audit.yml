name: audit

on:
  schedule:
    - cron: '23 4 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      # Warnings are errors, so an advisory for any direct or transitive package fails this step.
      - run: dotnet restore Orleans.sln --force -p:Configuration=Release -p:NuGetAudit=true -p:NuGetAuditMode=all
