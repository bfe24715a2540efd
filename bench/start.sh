#!/usr/bin/env bash
# start.sh N BASEPORT DIR [TICKMS] [CONFIG_LINE...]: starts N (1 to 7) servers of one ensemble on loopback, for load generators and failover scripts.
# Server i: client port BASEPORT+i-1, silo port BASEPORT+100+i, gateway port BASEPORT+200+i, administration over HTTP ADMINBASE+i; data in DIR/i/data, pid in DIR/i/pid, log in DIR/i/out.log.
# The same DIR again starts only the servers that are down; their data is kept. Waits until every server serves, then prints: PIDS=… HOSTS=…
# Environment: SERVER (grainkeeper, zookeeper, etcd or floor), NOWAIT=1 (do not wait), ONLY=i (only server i), ADMINBASE (BASEPORT+300), SUPER_DIGEST (user:base64(sha1(user:password))
# of a super user), LOGLEVEL (Warning), GK_PROGRAM (the built program; default: the Release build of src/Silo, built when missing). GK_SERVER is an alias if it names a program;
# otherwise it is the server address for gk. FLOOR (the built floor; default: in artifacts/bench).
# TLS=1 (GrainKeeper and ZooKeeper): TLS between servers, and for clients at port BASEPORT+30+i-1, which HOSTS then
# lists. Servers and clients share the key and self-signed certificate in DIR/own.pem, and trust DIR/trust.pem.
# RELAY_OFFSET=n (GrainKeeper): a relay has the silo and gateway ports, and the servers listen n ports higher.
set -uo pipefail
usage='usage: start.sh N(1..7) BASEPORT(1024..32000) DIR [TICKMS] [CONFIG_LINE...]'
[ $# -ge 3 ] && [ "$1" -ge 1 ] && [ "$1" -le 7 ] && [ "$2" -ge 1024 ] && [ "$2" -le 32000 ] || { echo "$usage" >&2; exit 2; }
servers=$1 base=$2 tick=${4:-2000} side=${SERVER:-grainkeeper}
mkdir -p "$3" && dir=$(cd "$3" && pwd) || exit 1
shift 3; [ $# -gt 0 ] && shift
root=$(cd "$(dirname "$0")/.." && pwd)

lines() { # the configuration that GrainKeeper and ZooKeeper share, for server $1
  printf '%s\n' "tickTime=$tick" "dataDir=$dir/$1/data" 'maxClientCnxns=0' '4lw.commands.whitelist=*' "${@:2}"
  [ -z "${TLS:-}" ] || printf '%s\n' "secureClientPort=$((base + 30 + $1 - 1))" 'secureClientPortAddress=127.0.0.1' \
    'sslQuorum=true' ssl{,.quorum}.keyStore.location="$dir/own.pem" ssl{,.quorum}.trustStore.location="$dir/trust.pem"
}

if [ -n "${TLS:-}" ] && [ ! -s "$dir/own.pem" ]; then
  (umask 077; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 365 -subj /CN=localhost \
    -addext subjectAltName=DNS:localhost,IP:127.0.0.1 -keyout "$dir/own.pem" -out "$dir/trust.pem" 2> /dev/null) \
    && cat "$dir/trust.pem" >> "$dir/own.pem" || { echo 'openssl has not created a certificate' >&2; exit 1; }
fi

members() { # repeats a template for each server, with i for {i}, BASEPORT+100+i for {a} and BASEPORT+200+i for {b}; $2 is the separator
  local all=
  for ((j = 1; j <= servers; j++)); do
    local one=${1//\{i\}/$j}
    one=${one//\{a\}/$((base + 100 + j))} one=${one//\{b\}/$((base + 200 + j))}
    all+=${all:+$2}${one//\{c\}/$((base + j - 1))}
  done
  echo "$all"
}

case $side in
grainkeeper)
  program=${GK_PROGRAM:-}
  [ -z "$program" ] && [ -f "${GK_SERVER:-}" ] && [ -x "$GK_SERVER" ] && program=$GK_SERVER
  program=${program:-$root/src/Silo/bin/Release/net10.0/GrainKeeper.Silo}
  if [ ! -x "$program" ]; then
    [ -z "${GK_PROGRAM:-}" ] || { echo "GK_PROGRAM=$GK_PROGRAM is no program" >&2; exit 2; }
    dotnet build "$root/src/Silo" -c Release -v q -m:1 >&2 || exit 1
  fi
  if [ ! -s "$dir/secret" ]; then
    (umask 077; od -An -N32 -tx1 /dev/urandom | tr -d ' \n' > "$dir/secret") || exit 1
  fi
  prepare() {
    lines "$1" "secretFile=$dir/secret" 'maxCnxns=0' "admin.serverPort=$((${ADMINBASE:-base + 300} + $1))" 'reconfigEnabled=true' \
      ${SUPER_DIGEST:+"DigestAuthenticationProvider.superDigest=$SUPER_DIGEST"} "$(members 'server.{i}=127.0.0.1:{a}:{b};127.0.0.1:{c}' $'\n')" "${@:2}" > "$dir/$1/zoo.cfg"
    [ -z "${RELAY_OFFSET:-}" ] || printf '%s\n' "listen.siloPort=$((base + 100 + RELAY_OFFSET + $1))" \
      "listen.gatewayPort=$((base + 200 + RELAY_OFFSET + $1))" >> "$dir/$1/zoo.cfg"
    command=("$program" serve --id "$1" --config "$dir/$1/zoo.cfg" --log-level "${LOGLEVEL:-Warning}")
  } ;;
zookeeper)
  jars=/usr/share/java
  netty=${TLS:+:$jars/netty-codec.jar:$jars/netty-resolver.jar} # Debian's class path lacks them
  prepare() {
    lines "$1" 'initLimit=10' 'syncLimit=5' "clientPort=$((base + $1 - 1))" 'clientPortAddress=127.0.0.1' 'admin.enableServer=false' "${@:2}" > "$dir/$1/zoo.cfg"
    [ "$servers" = 1 ] || members 'server.{i}=127.0.0.1:{a}:{b}' $'\n' >> "$dir/$1/zoo.cfg"
    [ -z "${TLS:-}" ] || echo 'serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory' \
      >> "$dir/$1/zoo.cfg"
    echo "$1" > "$dir/$1/data/myid"
    printf '%s\n' 'log4j.rootLogger=WARN, OUT' 'log4j.appender.OUT=org.apache.log4j.ConsoleAppender' 'log4j.appender.OUT.layout=org.apache.log4j.SimpleLayout' > "$dir/log4j.properties"
    command=(java -Xmx1g "-Dzookeeper.log.dir=$dir/$1" "-Dlog4j.configuration=file:$dir/log4j.properties"
      -cp "$jars/zookeeper.jar:$jars/slf4j-log4j12.jar:$jars/log4j-1.2.jar$netty"
      org.apache.zookeeper.server.quorum.QuorumPeerMain "$dir/$1/zoo.cfg")
  } ;;
etcd)
  prepare() {
    local client=http://127.0.0.1:$((base + $1 - 1)) peer=http://127.0.0.1:$((base + 100 + $1))
    command=(etcd --name "$1" --data-dir "$dir/$1/data/etcd" --listen-client-urls "$client" --advertise-client-urls "$client" --listen-peer-urls "$peer"
      --initial-advertise-peer-urls "$peer" --initial-cluster "$(members '{i}=http://127.0.0.1:{a}' ,)" --quota-backend-bytes 8589934592 --log-level error "${@:2}")
  } ;;
floor)
  program=${FLOOR:-$root/artifacts/bench/floor}
  [ -x "$program" ] || { mkdir -p "$root/artifacts/bench" && make -s -C "$root/bench/load" OUT="$root/artifacts/bench" "$root/artifacts/bench/floor" >&2 || exit 1; }
  prepare() { command=("$program" "$1" "$servers" "$base" "$dir/$1/data"); } ;;
*) echo "SERVER=$side: grainkeeper, zookeeper, etcd or floor is expected" >&2; exit 2 ;;
esac

runs() { # whether a process is running; kill -0 also succeeds for a zombie
  kill -0 "$1" 2>/dev/null && ! grep -qs '^State:.Z' "/proc/$1/status"
}

in_use() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

mode() { # prints the role that a server reports; nothing while it does not serve
  exec 3<>"/dev/tcp/127.0.0.1/$1" || return 1
  if [ "$side" = etcd ]; then printf 'GET /health HTTP/1.0\r\n\r\n' >&3; else printf srvr >&3; fi
  timeout 2 cat <&3 | sed -n 's/^Mode: //p; s/.*"health":"true".*/member/p'
  exec 3>&-
}

pids= hosts=
for ((i = 1; i <= servers; i++)); do
  own=$dir/$i
  mkdir -p "$own/data"
  prepare "$i" "$@"
  hosts+=${hosts:+,}127.0.0.1:$((base + ${TLS:+30 +} i - 1))
  if [ -f "$own/pid" ] && runs "$(cat "$own/pid")"; then
    pids+=${pids:+,}$(cat "$own/pid")
    continue
  fi
  [ -n "${ONLY:-}" ] && [ "$ONLY" != "$i" ] && continue
  for port in $((base + i - 1)) $((base + 100 + ${RELAY_OFFSET:-0} + i)) $((base + 200 + ${RELAY_OFFSET:-0} + i)); do
    if in_use "$port"; then
      echo "port $port is in use by another process; choose another BASEPORT" >&2
      exit 1
    fi
  done
  setsid nohup "${command[@]}" >> "$own/out.log" 2>&1 < /dev/null &
  echo $! > "$own/pid"
  pids+=${pids:+,}$!
done

if [ -z "${NOWAIT:-}" ]; then
  for ((i = 1; i <= servers; i++)); do
    [ -n "${ONLY:-}" ] && [ "$ONLY" != "$i" ] && continue
    found=
    for ((t = 0; t < 1200; t++)); do
      found=$(mode $((base + i - 1)) 2>/dev/null)
      [ -n "$found" ] && break
      runs "$(cat "$dir/$i/pid")" || break
      sleep 0.1
    done
    [ -n "$found" ] || { echo "server $i does not serve; see $dir/$i/out.log" >&2; exit 1; }
  done
fi
echo "PIDS=$pids HOSTS=$hosts"
