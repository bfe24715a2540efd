name: release

on:
  push:
    tags: ['v[0-9]+.[0-9]+.[0-9]+*']

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  build:
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm
      # The scripts create network namespaces and root file systems.
      options: --init --privileged
    env:
      DEBIAN_FRONTEND: noninteractive
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-dotnet@v4
        with:
          global-json-file: global.json
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update -q && apt-get install -y -q mmdebstrap gcc-aarch64-linux-gnu iproute2 postgresql
      - run: ./release "${GITHUB_REF_NAME#v}"
      - run: packaging/try "artifacts/${GITHUB_REF_NAME#v}"
      - run: mv "artifacts/${GITHUB_REF_NAME#v}" artifacts/release
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: artifacts/release
          if-no-files-found: error

  # Only this job may write to the repository, and it runs none of its code.
  draft:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes '' ./*.tar.gz ./*.deb packages/*nupkg
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
