# Sourced by ./test. Runs test projects in parallel, and prints a summary with their times.
export DOTNET_CLI_TELEMETRY_OPTOUT=1 DOTNET_NOLOGO=1 DOTNET_CLI_UI_LANGUAGE=en

# Profile-guided optimization pays off only after minutes.
export DOTNET_TieredPGO=0

# By default the runtime maps all code that it generates twice, which takes a tenth of a server's start.
[ "${GRAINKEEPER_LONG:-}" = 1 ] || [ "${1:-}" = --long ] || export DOTNET_EnableWriteXorExecute=0

# The logs stay here unless all tests pass.
mkdir -p TestResults
results=$(mktemp -d "$PWD/TestResults/$(date +%Y%m%d-%H%M%S)-XXX") || exit 1
trap 'if [ $? -eq 0 ]; then rm -rf "$results"; else rmdir "$results" 2>/dev/null; fi' EXIT
trap 'trap "" INT TERM; kill 0; exit 130' INT TERM

refuse() { # prints why the tests could not run, and exits
  printf '%s\n' "$@" "0 passed, 1 failed"
  exit 1
}

dotnet --version >/dev/null 2>&1 || refuse "The .NET SDK with the version in global.json is required: https://dotnet.microsoft.com/download"
command -v python3 >/dev/null || refuse "Python 3 is required: it names the tests that hang."
command -v flock >/dev/null || refuse "The tests run on Linux, and need flock from util-linux."

# build WHAT OPTION...: builds with one shared compiler process for all projects. By default, an environment with UseSharedCompilation=false starts a new compiler for each project, which takes more than twice as long. There, the shared process is stopped after the build.
build() {
  local status=0
  packaging/build-quickly "$@" || status=$?
  [ "${UseSharedCompilation:-}" != false ] || dotnet build-server shutdown --vbcscompiler >/dev/null 2>&1
  return $status
}

# run_project KIND NAME [TESTS]: runs a project's tests of $tier.
# Prints failures at the end, so that outputs are not mixed.
run_project() {
  local filter=$filter
  [ $# -eq 2 ] || filter="($filter)&$(grep -v '^#' "tests/$2/filter" | tr -d '\n')"
  local kind=$1 name=$2 from=$SECONDS log=$results/$2.$tier.log status TIMEFORMAT='%U %S' worked
  { time { (
    if [ "$kind" = computes ]; then
      # With a still lower priority, other programs on the machine would starve these tests.
      renice -n 5 "$BASHPID" >/dev/null
    else
      # These projects start servers that run only for seconds. Recompiling frequently called methods would take two fifths of their processor time.
      export DOTNET_TC_CallCountingDelayMs=2000
    fi
    exec tests/watchdog "$log" "${runner[@]}" test "tests/$name/bin/Release/net10.0/GrainKeeper.${3:-$name}.dll" \
      --filter "$filter" --logger "trx;LogFileName=$name.$tier.trx" --results-directory "$results" \
      --logger 'console;verbosity=normal' -- xUnit.ReporterSwitch=verbose
  ) 2>&1 </dev/null; }; } 2>"$results/$name.time"
  status=$?
  worked=$(awk '{ printf "%.0f", $1 + $2 }' "$results/$name.time")
  {
    flock 9
    if [ $status -ne 0 ]; then
      grep -avE '^(\[xUnit.net |  Passed |Test run for|A total of|VSTest version|Results File:|$)' "$log"
      echo "$name" >>"$results/broken"
    fi
    printf '%-20s %4d s, %4d s of processors  %s\n' "$name" $((SECONDS - from)) "$worked" \
      "$(grep -aE '^ +(Passed|Failed|Skipped): [0-9]+$' "$log" | xargs)"
  } 9>>"$results/lock"
}

# work LIST...: runs the projects of the lists one after another. Several workers can share the lists.
work() {
  local list job
  for list in "$@"; do
    while job=$(flock "$results/next" sh -c 'head -n 1 "$0"; sed -i 1d "$0"' "$list") && [ -n "$job" ]; do
      # shellcheck disable=SC2086 # two or three words
      run_project $job
    done
  done
}

# run_tier quick|full: runs the projects in tests/projects.txt, which has the longest of each kind first:
#     computes NAME    needs a whole processor
#     serves NAME      starts servers that need most of a processor, and measures their times
#     waits NAME       needs less than three quarters of a processor
#     long NAME        only for ./test --long
#     KIND NAME TESTS  only in the full tier: runs the tests that NAME/filter selects from TESTS, with NAME's packages
# Beside one project that serves, one that waits runs. The projects that compute take the time that these two leave on two processors, with a lower priority. The packages are checked first.
run_tier() {
  local tier=$1 kind from=$SECONDS filter='Tier!=Full&Depth!=Long' runner=(dotnet)
  local unprivileged=(setpriv --bounding-set=-all --inh-caps=-all)
  if [ "$tier" = full ]; then
    filter='Tier=Full&Depth!=Long'
    [ "${GRAINKEEPER_LONG:-}" != 1 ] || filter='(Tier=Full|Depth=Long)&Part!=moves&Part!=services&Part!=guard'
  elif [ "$(id -u)" -eq 0 ] && "${unprivileged[@]}" test -w . 2>/dev/null; then
    # Without root's capabilities, a test that needs them fails as it would for an ordinary user.
    runner=("${unprivileged[@]}" dotnet)
  fi
  for kind in computes serves waits; do
    awk -v kind="$kind" -v tier="$tier" '$1 == kind && (NF == 2 || tier == "full")' tests/projects.txt \
      >"$results/$kind"
  done
  work "$results/serves" "$results/waits" "$results/computes" &
  work "$results/waits" "$results/serves" "$results/computes" &
  {
    [ "$tier" = quick ] || (
      renice -n 5 "$BASHPID" >/dev/null
      DOTNET_TC_CallCountingDelayMs=2000 look_into_packages
    )
    work "$results/computes" "$results/waits"
  } &
  wait
  echo "The $tier tier took $((SECONDS - from)) s."
  if [ "$tier" = quick ]; then
    echo "Its tests above two seconds:"
    durations quick | awk '$1 > 2'
  else
    echo "Its ten slowest tests:"
    durations full | awk 'NR <= 10'
  fi
}

# durations TIER: prints the tests with their times, the slowest first.
durations() {
  grep -aho '<UnitTestResult [^>]*>' "$results"/*."$1".trx |
    sed -nE 's/.* testName="([^"]*)".* duration="([0-9]+):([0-9]+):([0-9]+\.[0-9]).*/\2 \3 \4 \1/p' |
    awk '{ printf "%7.1f s ", $1 * 3600 + $2 * 60 + $3; $1 = $2 = $3 = ""; print substr($0, 4) }' | sort -rn |
    sed -E 's/&quot;/"/g; s/&lt;/</g; s/&gt;/>/g; s/&amp;/\&/g' | cut -c 1-180
}

# Packs the built libraries as in a release, and checks the packages.
look_into_packages() {
  dotnet pack src/Client -c Release --no-build -v q -o "$results/packages" &&
    packaging/look "$results/packages" "$(packaging/version)" --for-development || echo Packages >>"$results/broken"
}

lint_passed=0 lint_failed=0

# Checks the Python and JavaScript files in the background.
begin_lint() {
  tests/Lint/run >"$results/lint.log" 2>&1 </dev/null &
  linting=$!
}

# Prints the findings, and keeps the counts for sum_up. A run that did not complete counts as one failure.
finish_lint() {
  wait "$linting"
  if [[ $(tail -n 1 "$results/lint.log") =~ ^([0-9]+)\ passed,\ ([0-9]+)\ failed$ ]]; then
    lint_passed=${BASH_REMATCH[1]} lint_failed=${BASH_REMATCH[2]}
    sed '$d' "$results/lint.log"
  else
    lint_failed=1
    cat "$results/lint.log"
  fi
  echo "Of the checks in tests/Lint, $lint_passed passed and $lint_failed failed."
}

# sum_up: prints "N passed, N failed". Skipped tests and projects that did not complete count as failed.
sum_up() {
  local passed failed
  cat "$results"/*.trx 2>/dev/null | grep -ao '<UnitTestResult [^>]*>' >"$results/tests"
  passed=$(grep -ac ' outcome="Passed"' "$results/tests")
  failed=$(grep -avc ' outcome="Passed"' "$results/tests")
  [ "$failed" -gt 0 ] || [ ! -s "$results/broken" ] || failed=$(sort -u "$results/broken" | wc -l)
  failed=$((failed + lint_failed))
  [ "$failed" -eq 0 ] || echo "The logs are in $results"
  echo "$((passed + lint_passed)) passed, $failed failed"
  [ "$failed" -eq 0 ] && [ "$passed" -gt 0 ]
}
