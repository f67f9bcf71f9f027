#!/usr/bin/env bash
# Follows docs/migrating-from-kafka.md and docs/disaster-recovery.md under load: from Kafka to the cluster east, a drill, a failover to
# the standby west, and a failback. This script is the operator; Scenario.java runs the applications and checks their data.
# Ringmain compacts at idle priority, and the scenario keeps every core of a small machine busy. So each node runs in a session of its own,
# which gives it a share of the CPU where the kernel groups threads by session (autogroup in sched(7)). Elsewhere a run can time out.
set -euo pipefail

usage="usage: $0 [--runs N] [--port-base P] BINARY
Listens on 127.0.0.1, ports P to P+99 (default 24000). Kafka is installed by bench/peers/kafka.sh, see RINGMAIN_BENCH_CACHE there.
MIGRATION_RETRY_MS (default 200) is how long an application waits after a write that a promotion has rejected."
here=$(dirname "$(realpath "$0")")
kafka_sh=$here/../../bench/peers/kafka.sh
runs=1 base=24000 pids=()
while (($# > 2)); do
  case $1 in
    --runs) runs=$2 ;;
    --port-base) base=$2 ;;
    *) break ;;
  esac
  shift 2
done
if [[ $# != 1 || ! -x $1 || ! $runs =~ ^[1-9][0-9]*$ || ! $base =~ ^[1-9][0-9]*$ ]]; then
  echo "$usage" >&2
  exit 2
fi
binary=$(realpath "$1")

# Node N of a Ringmain cluster listens at the cluster's port plus N for Kafka clients, plus 10 + N for native ones, and so on.
declare -A ports=([east]=$((base + 10)) [west]=$((base + 50)))
addresses() { echo "127.0.0.1:$(($1 + 1)),127.0.0.1:$(($1 + 2)),127.0.0.1:$(($1 + 3))"; }
declare -A native=([east]=$(addresses $((ports[east] + 10))) [west]=$(addresses $((ports[west] + 10))))
declare -A bootstrap=([east]=$(addresses "${ports[east]}") [west]=$(addresses "${ports[west]}")
  [kafka]=127.0.0.1:$base,127.0.0.1:$((base + 2)),127.0.0.1:$((base + 4)))
login=(--source-user mirror --source-password-file mirror.password)
export RINGMAIN_CA=certs/ca.pem RINGMAIN_USER=admin RINGMAIN_PASSWORD_FILE=admin.password

scenario() {
  start_clusters

  step "migrate from Kafka"
  apps prepare kafka
  apps start kafka
  apps await-progress
  on east mirror create old --from "kafka://${bootstrap[kafka]}" "${login[@]}"
  await_mirror east old
  apps await-progress
  apps begin-switch
  apps stop
  apps deny-writes kafka
  on east mirror promote old --remove-write-deny app
  switch_apps kafka east
  kill_kafka

  step "drill"
  on west mirror create dr --from "kafka://${bootstrap[east]}" --source-ca certs/ca.pem "${login[@]}"
  await_mirror west dr
  apps await-progress
  on west dr drill dr --report drill.html

  step "fail over"
  apps begin-switch
  on west mirror promote dr
  switch_apps east west
  apps await-progress

  step "fail back"
  reverse west east
  apps begin-switch
  on east mirror promote dr
  switch_apps west east
  reverse east west
  apps await-progress

  step "check both clusters"
  apps drain
  apps check east
  apps await-copy west
  apps check-refusal west
  on east cluster health --wait 30
  on west cluster health --wait 30
}

# Restarts the applications, which ran on cluster $1, on cluster $2.
switch_apps() {
  apps stop
  apps check-refusal "$1"
  apps check "$2"
  apps start "$2"
}

# Makes cluster $2 the standby of the promoted cluster $1.
reverse() {
  on "$1" mirror reverse dr --save-to gap --to "${native[$2]}" --from "kafka://${bootstrap[$1]}" --source-ca certs/ca.pem "${login[@]}"
  [[ -z $(find . -path './gap/*' -type f) ]] || fail "a planned promotion has left records on $2"
  await_mirror "$2" dr
}

# Waits until mirror $2 on cluster $1 has all topics and both groups, with a low lag.
await_mirror() {
  local deadline=$((SECONDS + 90)) low='def low: . != null and . < 3000;'
  until "$binary" mirror status "$2" --broker "${native[$1]}" --format json >status.json 2>>steps.log &&
    jq -e "$low"'.mirrors[0] | (.topics | length == 5 and all(.lag_ms | low)) and (.groups | length == 2) and (.groups_lag_ms | low)' \
      status.json >/dev/null; do
    ((SECONDS < deadline)) || fail "the mirror $2 on $1 does not catch up: $(<status.json)"
    sleep 0.2
  done
  on "$1" mirror status "$2"
}

start_clusters() {
  local user cluster node port
  for user in admin mirror app; do
    head -c 18 /dev/urandom | base64 >$user.password
  done
  for node in 1 2 3; do
    "$binary" generate certificates --out certs --node $node --names 127.0.0.1 >>steps.log
  done
  for cluster in east west; do
    port=${ports[$cluster]}
    for node in 1 2 3; do
      setsid "$binary" serve --node-id $node --data-dir $cluster-$node/data --shards 1 --no-pin --memory 128MiB --log-size 64MiB \
        --peers "1@127.0.0.1:$((port + 21)),2@127.0.0.1:$((port + 22)),3@127.0.0.1:$((port + 23))" \
        --kafka-tls 127.0.0.1:$((port + node)) --native 127.0.0.1:$((port + 10 + node)) --native-shards $((port + 30 + node)) \
        --kafka off --http off --group-rebalance-delay 0s \
        --tls required --tls-node-ca certs/ca.pem --tls-cert certs/node-$node.pem --tls-key certs/node-$node.key \
        --auth required --super-user admin --super-user-password-file admin.password &>$cluster-$node.log &
      pids+=("$!")
    done
  done
  start_kafka
  for cluster in east west; do
    on $cluster cluster health --wait 60
    on $cluster user create app --password-file app.password
    on $cluster user create mirror --password-file mirror.password
  done
  coproc java {
    exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dorg.apache.logging.log4j.level=WARN -cp "$root/classes:$jars/*" \
      Scenario "kafka=${bootstrap[kafka]}" "east=${bootstrap[east]}" "west=${bootstrap[west]}" 2>apps.log
  }
  pids+=("$!")
}

# The listener that kafka.sh names PLAINTEXT gets SASL: PLAIN for the brokers and the administrator, SCRAM for the other users.
start_kafka() {
  local modules=org.apache.kafka.common.security password
  password=$(<admin.password)
  _JAVA_OPTIONS="-Xms128m -Xmx384m -XX:-UseG1GC -XX:+UseSerialGC -XX:TieredStopAtLevel=1" KAFKA_SETTINGS="
listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=PLAINTEXT
sasl.mechanism.inter.broker.protocol=PLAIN
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256
listener.name.plaintext.plain.sasl.jaas.config=$modules.plain.PlainLoginModule required \
  username=\"admin\" password=\"$password\" user_admin=\"$password\";
listener.name.plaintext.scram-sha-256.sasl.jaas.config=$modules.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:admin;User:ANONYMOUS
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
log.initial.task.delay.ms=0
log.retention.check.interval.ms=500
log.cleaner.backoff.ms=500
log.cleaner.dedupe.buffer.size=4194304" "$kafka_sh" start shipped --dir kafka --port "$base" --nodes 3 >>steps.log
}

# A clean shutdown takes ten seconds, and the data is not needed again.
kill_kafka() {
  local file pid
  for file in kafka/node-?/pid; do
    [[ -f $file ]] || continue
    pid=$(<"$file")
    while [[ /proc/$pid/cwd -ef ${file%pid}data ]] && kill -KILL "$pid" 2>/dev/null; do
      sleep 0.05
    done
  done
}

# Runs a command of ringmain against cluster $1.
on() {
  echo "[$((SECONDS - began)) s] $1: ringmain ${*:2}" >>steps.log
  timeout --foreground 180 "$binary" "${@:2}" --broker "${native[$1]}" &>>steps.log || fail "exit code $? on $1: ringmain ${*:2}"
}

# Runs a command of Scenario.java.
apps() {
  local response='no response'
  echo "[$((SECONDS - began)) s] applications: $*" >>steps.log
  [[ -v java[1] ]] && echo "$*" >&"${java[1]}" && read -r -t 180 response <&"${java[0]}" || true
  echo "$response" >>steps.log
  [[ $response == ok* ]] || fail "$*: $response"
}

step() {
  echo "run $run, $((SECONDS - began)) s: $1"
}

fail() {
  tail -n 40 steps.log >&2
  echo "run $run failed: $1" >&2
  exit 1
}

stop_processes() {
  if ((${#pids[@]})); then
    { kill -KILL "${pids[@]}" || true; wait "${pids[@]}" || true; } 2>/dev/null
  fi
  pids=()
  kill_kafka
}

clean_up() {
  local status=$?
  stop_processes || status=1
  if ((status == 0)); then
    rm -rf "$root"
  else
    rm -rf "$root"/classes "$root"/run-*/{east,west}-? "$root"/run-*/kafka/node-?/data
    echo "the logs are in $root" >&2
  fi
  exit $status
}

command -v jq >/dev/null || { echo "jq is needed" >&2; exit 2; }
installed=$("$kafka_sh" install)
jars=$(realpath "${installed#* installed in }/lib")
RINGMAIN_BENCH_CACHE=${jars%/*/*}
export RINGMAIN_BENCH_CACHE
root=$(realpath "$(mktemp -d -t ringmain-migration-XXXXXX)")
cd "$root"
trap clean_up EXIT
trap 'exit 130' INT TERM HUP PIPE
javac -proc:none -cp "$jars/*" -d classes "$here"/*.java
for ((run = 1; run <= runs; run++)); do
  began=$SECONDS
  mkdir run-$run
  cd run-$run
  scenario
  stop_processes
  step "passed"
  cd ..
  rm -rf run-$run
done
