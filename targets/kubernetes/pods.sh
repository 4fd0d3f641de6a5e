#!/usr/bin/env bash
# The commands of driver.toml, done to the pod of broker $NODE_ID.
# Inside a pod it needs bash and timeout.
set -euo pipefail
shopt -s inherit_errexit

# StatefulSets and Strimzi's pod sets put it on every pod.
readonly NAME_LABEL=statefulset.kubernetes.io/pod-name
# Seconds until a policy is enforced, and until a connection without an answer is taken for cut.
readonly ENFORCED_WITHIN=15 SILENCE=2

fail() { echo "$*" >&2; exit 1; }

# "NAME IP" of the pod of a broker.
pod_of() {
  local found
  found=$(grep -e "-$1 " <<<"$pods") || fail "no pod of $SELECTOR has a name that ends in -$1"
  [[ $found != *$'\n'* ]] || fail "several pods of $SELECTOR have names that end in -$1"
  echo "$found"
}

# Runs one of the functions below in the broker's container.
inside() {
  $KUBECTL exec -i "$pod" -c "$CONTAINER" -- bash -c "$(declare -f "$1"); $(printf '%q ' "$@")"
}

# Inside: the processes that have this word in their command line.
find_processes() {
  local dir word
  for dir in /proc/[0-9]*; do
    while IFS= read -r -d '' word; do
      if [[ $word == "$1" ]]; then echo "${dir#/proc/}"; break; fi
    done 2>/dev/null <"$dir/cmdline" || true
  done
}

# Inside: whether the machine at IP answers on PORT within SECONDS; a refusal is an answer.
try_connection() {
  local error
  error=$(LC_ALL=C timeout "$3" bash -c ": <>/dev/tcp/$1/$2" 2>&1)
  case $?:$error in
    0:* | *refused*) echo yes ;;
    124:* | *unreachable* | *"No route"*) echo no ;;
    *) echo "$error" >&2; return 1 ;;
  esac
}

# Inside: connects to IP PORT, waits for a line, and says whether that connection still carries
# anything. A broker hangs up on a frame of negative length, with TLS or without.
hold_connection() {
  trap '' PIPE
  exec 3<>"/dev/tcp/$1/$2" || return
  echo connected
  read -r || return
  if ! printf '\377\377\377\377\377\377\377\377' 2>/dev/null >&3; then
    echo cut
  elif read -r -N 1 -t "$3" 2>/dev/null <&3 || (($? <= 128)); then
    echo open
  else
    echo cut
  fi
}

# The broker's process. The kernel drops SIGKILL and SIGSTOP to PID 1 that come from its own pod.
broker_pid() {
  local all others
  all=$(inside find_processes "$PROCESS")
  [[ $all ]] || fail "no process in $pod has the word $PROCESS in its command line (PROCESS)"
  others=$(grep -vx 1 <<<"$all") || fail "the broker is PID 1 of $pod, which takes no signal" \
    "from inside: set shareProcessNamespace: true, or start it under an init such as tini"
  echo "${others//$'\n'/ }"
}

signal() { $KUBECTL exec "$pod" -c "$CONTAINER" -- bash -c "kill -$1 $2"; }

# Lets the pod connect to DNS and to every pod but those named. Policies only add up what they
# allow, and the operator's allow replication to come in: so this one is about what goes out.
policy() {
  local names spared=
  printf -v names '"%s",' "$@"
  [[ " $SPARES " != *" controller "* ]] || spared=", {\"port\": $CONTROLLER_PORT}"
  cat <<JSON
{
  "apiVersion": "networking.k8s.io/v1",
  "kind": "NetworkPolicy",
  "metadata": {"name": "$policy", "labels": {"app.kubernetes.io/managed-by": "harness"}},
  "spec": {
    "podSelector": {"matchLabels": {"$NAME_LABEL": "$pod"}},
    "policyTypes": ["Egress"],
    "egress": [
      {"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53}$spared]},
      {"to": [{"namespaceSelector": {}, "podSelector": {"matchExpressions": [
        {"key": "$NAME_LABEL", "operator": "NotIn", "values": [${names%,}]}
      ]}}]}
    ]
  }
}
JSON
}

cut_links() {
  local id peers name ip names=() filter= witness answer reached
  peers=$(for id in $PEER_IDS; do pod_of "$id"; done)
  read -r _ witness <<<"$peers"
  # Who has lost every broker loses the dedicated controllers, too.
  [[ $ISOLATED != true ]] || peers=$(grep -v "^$pod " <<<"$pods")
  while read -r name ip; do
    names+=("$name")
    filter+="${filter:+ or }dst $ip"
  done <<<"$peers"

  # Brokers keep their connections, and Kubernetes leaves it to the network plugin whether a policy
  # holds for those. One of our own, made before the policy, tells.
  coproc inside hold_connection "$witness" "$REPLICATION_PORT" "$SILENCE"
  exec 3<&"${COPROC[0]}" 4>&"${COPROC[1]}"
  read -r <&3 || fail "$pod does not reach $witness:$REPLICATION_PORT before the cut"

  policy "${names[@]}" | $KUBECTL apply -f -
  SECONDS=0
  while true; do
    reached=$(inside try_connection "$witness" "$REPLICATION_PORT" "$SILENCE")
    [[ $reached == yes ]] || break
    ((SECONDS < ENFORCED_WITHIN)) || fail "$pod still reaches $witness: the network plugin" \
      "enforces no policies, or another policy allows this pod's egress"
    sleep 0.2
  done
  if [[ $SEVER_IMAGE ]]; then
    $KUBECTL debug "$pod" --image="$SEVER_IMAGE" --profile=netadmin --attach -- ss -Kt "$filter"
  fi

  echo >&4
  read -r answer <&3
  [[ $answer == cut ]] || fail "the policy spares established connections, so $pod is not cut" \
    "off: SEVER_IMAGE has to name an image whose ss can end them (docs/kubernetes.md)"
}

# Not named after the pod, which may be gone when it is time to heal.
policy="harness-cut-$(cksum <<<"$SELECTOR" | cut -d' ' -f1)-$NODE_ID"
if [[ $1 == heal ]]; then
  $KUBECTL delete networkpolicy "$policy" --ignore-not-found
  exit
fi

pods=$($KUBECTL get pods -l "$SELECTOR" --no-headers \
  -o custom-columns=NAME:.metadata.name,IP:.status.podIP)
pod=$(pod_of "$NODE_ID")
pod=${pod%% *}

case $1 in
  stop) $KUBECTL delete pod "$pod" --grace-period=20 ;;
  kill)
    # Deleting a pod, even by force, begins with SIGTERM.
    pid=$(broker_pid)
    # The container may end with its broker before kubectl has heard that all went well.
    signal KILL "$pid" || (($? == 137))
    # A new pod starts at once, a container that crashed only after a back-off of up to minutes.
    $KUBECTL delete pod "$pod" --wait=false
    ;;
  pause) pid=$(broker_pid); signal STOP "$pid" ;;
  resume)
    # A liveness probe may have ended it meanwhile.
    pid=$(inside find_processes "$PROCESS")
    [[ -z $pid ]] || signal CONT "${pid//$'\n'/ }"
    ;;
  cut) cut_links ;;
  reaches)
    peer=$(pod_of "$PEER_ID")
    inside try_connection "${peer##* }" "$REPLICATION_PORT" "$SILENCE"
    ;;
  logs) $KUBECTL logs "$pod" -c "$CONTAINER" ;;
  *) fail "there is no command $1" ;;
esac
