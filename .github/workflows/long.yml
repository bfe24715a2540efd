name: long

on:
  schedule:
    - cron: '41 1 * * 6'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: |
          . tests/long.sh
          echo "names=$(jq -cn '$ARGS.positional' --args "${parts[@]}")" >>"$GITHUB_OUTPUT"

  long:
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    runs-on: ubuntu-24.04
    container:
      image: buildpack-deps:bookworm
      # The scripts create network namespaces and root file systems.
      options: --init --privileged
    env:
      DEBIAN_FRONTEND: noninteractive
      PART: ${{ matrix.part }}
    timeout-minutes: 300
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
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install the packages of the gate and of this part
        run: |
          . tests/packages.sh
          packages+=(iproute2)
          case $PART in
            moves) packages+=(patroni) ;;
            platforms) packages+=(wine wine64 musl-tools mmdebstrap) ;;
            browser) packages+=(chromium nginx) ;;
            services) packages+=(prometheus) ;;
            clickhouse) packages+=(npm clickhouse-server clickhouse-client) ;;
            packages) packages+=(mmdebstrap) ;;
            kubernetes) packages+=(prometheus nftables socat) ;;
          esac
          install_packages
      # This part runs the gate, whose tests/Lint installs its tools with these two.
      - if: matrix.part == 'tests'
        uses: actions/setup-node@v4
        with:
          node-version: 22
      - if: matrix.part == 'tests'
        uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: matrix.part == 'kubernetes'
        uses: mamba-org/setup-micromamba@v2
        id: conda
        with:
          environment-name: kubernetes
          create-args: -c conda-forge etcd kubernetes-server kubernetes-client kubernetes-helm
          init-shell: none
      - if: matrix.part == 'kubernetes'
        run: echo "$TOOLS/bin" >>"$GITHUB_PATH"
        env:
          TOOLS: ${{ steps.conda.outputs.environment-path }}
      - run: ./test --long "$PART"
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.part }}
          path: TestResults
