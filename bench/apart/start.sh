#!/usr/bin/env bash
# start.sh grainkeeper|zookeeper PORT DIR: starts those of the three servers in the namespaces of relay.c that are not running, and waits until all serve. Prints PIDS=… HOSTS=…
# Clients connect to PORT. GK_PROGRAM: the built program (default: the Release build of src/Silo).
set -uo pipefail
[ $# -eq 3 ] && [[ $1 =~ ^(grainkeeper|zookeeper)$ ]] || { echo 'usage: start.sh grainkeeper|zookeeper PORT DIR' >&2; exit 2; }
side=$1 port=$2
mkdir -p "$3" && dir=$(cd "$3" && pwd) || exit 1
program=${GK_PROGRAM:-$(cd "$(dirname "$0")/../.." && pwd)/src/Silo/bin/Release/net10.0/GrainKeeper.Silo}
[ -s "$dir/secret" ] || (umask 077; od -An -N32 -tx1 /dev/urandom | tr -d ' \n' >"$dir/secret")

mode() { ip netns exec "apart$1" timeout 2 bash -c "exec 3<>/dev/tcp/10.77.0.$1/$port && printf srvr >&3 && cat <&3" 2>/dev/null | sed -n 's/^Mode: //p'; }

pids= hosts=
for i in 1 2 3; do
  own=$dir/$i
  mkdir -p "$own/data"
  hosts+=${hosts:+,}10.77.0.$i:$port
  if ! { [ -f "$own/pid" ] && grep -qs . "/proc/$(cat "$own/pid")/cmdline"; }; then
    printf '%s\n' tickTime=2000 "dataDir=$own/data" maxClientCnxns=0 '4lw.commands.whitelist=*' >"$own/zoo.cfg"
    if [ "$side" = grainkeeper ]; then
      printf '%s\n' "secretFile=$dir/secret" "admin.serverPort=$((port + 3))" >>"$own/zoo.cfg"
      for j in 1 2 3; do echo "server.$j=10.77.0.$j:$((port + 1)):$((port + 2));10.77.0.$j:$port"; done >>"$own/zoo.cfg"
      run=("$program" serve --id "$i" --config "$own/zoo.cfg" --log-level Warning)
    else
      printf '%s\n' initLimit=10 syncLimit=5 "clientPort=$port" admin.enableServer=false >>"$own/zoo.cfg"
      for j in 1 2 3; do echo "server.$j=10.77.0.$j:$((port + 1)):$((port + 2))"; done >>"$own/zoo.cfg"
      echo "$i" >"$own/data/myid"
      run=(java -Xmx1g "-Dzookeeper.log.dir=$own" -cp '/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-log4j12.jar:/usr/share/java/log4j-1.2.jar' org.apache.zookeeper.server.quorum.QuorumPeerMain "$own/zoo.cfg")
    fi
    setsid nohup ip netns exec "apart$i" "${run[@]}" >>"$own/out.log" 2>&1 </dev/null &
    echo $! >"$own/pid"
  fi
  pids+=${pids:+,}$(cat "$own/pid")
done
for i in 1 2 3; do
  for _ in {1..600}; do
    [ -n "$(mode $i)" ] && continue 2
    sleep 0.1
  done
  echo "server $i does not serve; see $dir/$i/out.log" >&2
  exit 1
done
echo "PIDS=$pids HOSTS=$hosts"
