# Sourced by ./test --long. Each part runs alone, and builds what it needs.
parts=(tests moves portable platforms browser samples services clickhouse tutorial regions packages
  kubernetes guard databases last seeds explore combined client broken coverage faults bench)

# run_long [MINUTES] [PART...]: runs the parts, and prints the result and the time of each.
run_long() {
  local minutes=60 part from failed summary=() status=0
  [[ ! ${1:-} =~ ^[0-9]+$ ]] || { minutes=$1 && shift; }
  [ $# -gt 0 ] || set -- "${parts[@]}"
  for part; do
    declare -F "long_$part" >/dev/null || refuse "There is no part '$part'. The parts: ${parts[*]}"
  done

  export GRAINKEEPER_LONG=1 GK_FUZZ_SECONDS=60 ZAB_SEEDS=1000 GRAINKEEPER_LOAD_SECONDS=600 GK_HANG_LIMIT=7200
  for part; do
    from=$SECONDS failed=0
    if ("long_$part" && exit $failed); then
      summary+=("$part: passed in $((SECONDS - from)) s")
    else
      summary+=("$part: FAILED after $((SECONDS - from)) s") status=1
    fi
  done
  printf '%s\n' "${summary[@]}"
  return $status
}

# step COMMAND...: if it fails, the part continues, and fails at its end.
step() { "$@" || failed=1; }

simulate() { dotnet tests/Simulation/bin/Release/net10.0/GrainKeeper.Simulation.dll "$@"; }

# Sets released and released_commit.
eval "$(grep -E '^released(_commit)?=' packaging/version)"

# extract COMMIT FOLDER
extract() { mkdir -p "$2" && git archive "$1" | tar -x -C "$2" || refuse "$1 is missing: run git fetch --unshallow"; }

built() { build "$1" || refuse "$1 cannot be built."; }

needs() { PATH=$PATH:/usr/sbin command -v "$1" >/dev/null || refuse "This part needs $1: apt-get install ${2:-$1}"; }

# All tests at full depth. This version must replace servers of the last release.
long_tests() {
  local program=src/Silo/bin/Release/net10.0/GrainKeeper.Silo
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  CI=true built "$earlier/src/Silo"
  export GRAINKEEPER_EARLIER=$earlier/$program
  CheckTrimming=true ./test --all
}

# Moves from ZooKeeper and back. Beside other tests, ZooKeeper starts too slowly for the limits on clients' pauses.
long_moves() {
  needs patroni
  built Orleans.sln
  dotnet test tests/RealClients.Tests -c Release --no-build --filter Part=moves --logger 'console;verbosity=detailed'
}

# The code for Windows and macOS.
long_portable() {
  for project in Endpoint Client Console; do
    GK_TEST_PORTABLE=1 step dotnet test tests/$project.Tests -c Release --filter 'Needs!=Linux'
  done
}

# Smoke tests under Wine, with musl, and under QEMU. Needs root.
long_platforms() {
  needs wine
  needs musl-gcc musl-tools
  needs mmdebstrap
  for runtime in win-x64 linux-musl-x64 linux-arm64; do
    step tests/Platforms/try $runtime
  done
}

# Playwright downloads 900 MB.
long_browser() {
  needs chromium
  needs nginx
  dotnet test tests/Browser.Tests -c Release
}

long_samples() {
  built Orleans.sln
  step build samples/Aspire
  step samples/Orders/run 30
  step tests/Bank/try
  step samples/Outbox/run
  step samples/Checkout/run
  built tests/ClusterBank
  step tests/ClusterBank/try
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  CI=true built "$earlier/tests/ClusterBank"
  step tests/ClusterBank/try 180 "$earlier/tests/ClusterBank/bin/Release/net10.0/GrainKeeper.ClusterBank"
}

# A shop in the events of a year, for 20 minutes. GRAINKEEPER_SEED selects their order.
long_services() {
  needs prometheus
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  CI=true built "$earlier/src/Silo"
  for project in src/Silo src/Console tests/Shop; do
    built $project
  done
  build tests/Shop -p:Edition=2 --no-dependencies || return
  tests/Shop/try --seed "${GRAINKEEPER_SEED:-$RANDOM}" \
    --earlier "$earlier/src/Silo/bin/Release/net10.0/GrainKeeper.Silo"
}

# Programs of this version and of the last release guard databases, in 70 faults. GRAINKEEPER_MYSQLD selects MySQL.
long_guard() {
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  CI=true built "$earlier/tests/Client.Tests"
  GRAINKEEPER_EARLIER_CLIENT=$earlier/tests/Client.Tests/bin/Release/net10.0/GrainKeeper.Client.Tests.dll \
    dotnet test tests/Client.Tests -c Release --filter Part=guard --logger 'console;verbosity=detailed'
}

# The procedures of the manual for databases, under load. GRAINKEEPER_MYSQLD selects MySQL.
long_databases() { built tests/Client.Tests && built src/Silo && built src/Console && tests/Databases/try; }

# A caller's database that cannot prepare, under kills: five runs at once, for ten minutes.
long_last() {
  local variant run runs=()
  needs pgbouncer
  for project in src/Silo src/Console tests/ClusterBank; do
    built $project
  done
  for variant in sqlite postgres 'sqlite --promotion' 'postgres --promotion' 'postgres --pgbouncer'; do
    tests/ClusterBank/last $variant --rate 2 --interval 30 &
    runs+=($!)
  done
  for run in "${runs[@]}"; do
    step wait "$run"
  done
}

# ClickHouse's current engine has 550 MB.
long_clickhouse() { built Orleans.sln && tests/ClickHouse/try; }

# Builds a new clone.
long_tutorial() { tests/Tutorial/try; }

# Two regions in network namespaces. Needs root.
long_regions() {
  built Orleans.sln
  step bench/apart/regions
  step bench/apart/regions --secure
}

# The released artifacts, each in its own root file system. Needs root and mmdebstrap.
long_packages() {
  local version=9.9.9
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  ./release $version packages linux-x64 || return
  step packaging/try artifacts/$version
  step packaging/guide artifacts/$version/grainkeeper_${version}_amd64.deb
  "$earlier/release" "$released" linux-x64 || return
  EARLIER=$earlier/artifacts/$released/grainkeeper_${released}_amd64.deb \
    step packaging/try artifacts/$version upgrade
}

# The commands of the manual against a real API server, also for the installed chart of the last release. Needs root.
long_kubernetes() {
  earlier=$(mktemp -d) && trap 'rm -rf "$earlier"' EXIT
  extract "$released_commit" "$earlier"
  for project in src/Silo src/Console; do
    built $project
    CI=true built "$earlier/$project"
  done
  packaging/kubernetes/try . "$earlier"
}

# Only shows that the benchmark of a .NET service, which is not in the solution, still works.
long_bench() {
  bench/run --quick --rows 'net-*,far-*' --out "$results" && ! grep -E '"errors?":' "$results/results.jsonl"
}

long_seeds() {
  built tests/Simulation
  step simulate --seeds 20000
  step simulate --bare --seeds 20000
  step simulate --damage --seeds 5000
  step simulate --bare --damage --seeds 5000
  step simulate --bare --witness --damage --seeds 5000
  step simulate --acls --seeds 2000
  step simulate --grains --seeds 5000
  step simulate --liveness --seeds 5000
  for protocol in TwoPhase ThreePhase PaxosCommit; do
    step simulate --commit $protocol --seeds 20000
  done
}

# Every run of the small worlds, with one more deviation than in the gate. It takes about six processor hours.
long_explore() {
  built tests/Simulation
  for world in Founding Restored LastGrains LastService LastAhead LastCart; do
    step simulate --explore $world --deviations 2
  done
  for world in TwoPhase ThreePhase PaxosCommit Program Service Cart Election Failover; do
    step simulate --explore $world --deviations 3
  done
}

long_combined() { built tests/Simulation && simulate --combined --seeds 5000; }

long_client() {
  built tests/Simulation && simulate --client --seeds 5000 && simulate --applications --seeds 2000 &&
    simulate --restores --seeds 2000
}

long_broken() { tests/BrokenRules/run; }

# The floors apply to the quick tier at its ordinary depth.
long_coverage() { env -u GRAINKEEPER_LONG -u GK_FUZZ_SECONDS -u ZAB_SEEDS tests/Coverage/run; }

# Random faults: half of the time in the simulator, and half on real servers.
long_faults() {
  local tests=tests/Process.Tests/bin/Release/net10.0/GrainKeeper.Process.Tests.dll
  built Orleans.sln
  step simulate --minutes $((minutes / 2))
  GRAINKEEPER_KILLS=1000 step dotnet test $tests --filter ExactlyOnceWriteTests --logger 'console;verbosity=detailed'
  GRAINKEEPER_JEPSEN_MINUTES=$((minutes - minutes / 2)) step dotnet test $tests --filter JepsenTests
}
