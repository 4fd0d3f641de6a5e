#!/usr/bin/env bash
# The commands of driver.toml, done to the pod of broker $NODE_ID.
# Inside a pod it needs bash and timeout.
set -euo pipefail
shopt -s inherit_errexit

# Seconds until a policy is enforced, and until a connection without an answer is taken for cut.
readonly ENFORCED_WITHIN=15 SILENCE=2
# Seconds for which a cut waits for a pod that is being replaced.
readonly RETURNS_WITHIN=90

fail() { echo "$*" >&2; exit 1; }

list_pods() {
  $KUBECTL get pods -l "$SELECTOR" --no-headers \
    -o custom-columns=NAME:.metadata.name,IP:.status.podIP
}

field_of_pod() { $KUBECTL get pod "$pod" -o jsonpath="$1"; }

# The label that holds a pod's name. StatefulSets set the first, and Strimzi the second.
name_label() {
  local labels label
  labels=$(field_of_pod '{.metadata.labels}')
  for label in statefulset.kubernetes.io/pod-name strimzi.io/pod-name; do
    if [[ $labels == *"\"$label\":"* ]]; then echo "$label"; return; fi
  done
  fail "no policy can select $pod: give each pod its name as the label" \
    "statefulset.kubernetes.io/pod-name"
}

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

# Inside: whether IP accepts a connection on PORT within SECONDS: yes, no or refused.
try_connection() {
  local error
  error=$(LC_ALL=C timeout "$3" bash -c ": <>/dev/tcp/$1/$2" 2>&1)
  case $?:$error in
    0:*) echo yes ;;
    *refused*) echo refused ;;
    124:* | *unreachable* | *"No route"*) echo no ;;
    *) echo "$error" >&2; return 1 ;;
  esac
}

# Whether the pod reaches the pod NAME at IP. A refusal comes from that pod if its port is closed,
# and otherwise from a network plugin that rejects packets instead of dropping them.
reaches() {
  local name=$1 ip=$2 result
  result=$(inside try_connection "$ip" "$REPLICATION_PORT" "$SILENCE")
  if [[ $result != refused ]]; then echo "$result"; return; fi
  result=$(pod=$name inside try_connection "$ip" "$REPLICATION_PORT" "$SILENCE" || true)
  if [[ $result != yes ]]; then echo yes; return; fi
  # The port may have opened since the first attempt.
  result=$(inside try_connection "$ip" "$REPLICATION_PORT" "$SILENCE")
  echo "${result/refused/no}"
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

# Inside: kills those of the processes that are stopped. A new pod may reuse their ids.
kill_stopped() {
  local pid
  for pid; do
    [[ $(<"/proc/$pid/stat") != *") T "* ]] || kill -KILL "$pid"
  done
}

# Inside: whether most of the files that the processes PIDS have open for writing are on the
# volumes at PATHS. A single file there may be only a log of the broker's messages.
writes_mostly_to() {
  local pids=$1 pid mounts mount path file info here=0 elsewhere=0
  local writable='flags:.[0-7]*[12].mnt_id:.([0-9]+)'
  shift
  for pid in $pids; do
    mounts=()
    while read -r mount _ _ _ path _; do
      mounts[mount]=$path
    done <"/proc/$pid/mountinfo"
    for file in /proc/"$pid"/fd/*; do
      [[ -f $file ]] || continue
      read -r -d '' info 2>/dev/null <"${file/fd/fdinfo}"
      [[ $info =~ $writable ]] || continue
      # Some kernels call an epoll descriptor a regular file, but it is on no mount.
      path=${mounts[BASH_REMATCH[1]]}
      [[ $path ]] || continue
      if [[ " $* " == *" $path "* ]]; then ((++here)); else ((++elsewhere)); fi
    done
  done
  if ((here > elsewhere)); then echo yes; else echo no; fi
}

# Fails if deleting the pod would erase the data of the broker, whose processes are PIDS.
require_persistent_data() {
  [[ ${DATA_OUTLIVES_PODS:-} != true ]] || return 0
  local pids=$1 kind query= found persistent name path paths=()
  for kind in persistentVolumeClaim nfs; do
    query+="{.spec.volumes[?(@.$kind)].name} "
  done
  query+="{range .spec.containers[?(@.name=='$CONTAINER')].volumeMounts[*]}"
  found=$(field_of_pod "$query"'{"\n"}{.name} {.mountPath}{end}')
  {
    read -r persistent
    while read -r name path; do
      [[ " $persistent " != *" $name "* ]] || paths+=("${path%/}")
    done
  } <<<"$found"
  found=$(inside writes_mostly_to "$pids" "${paths[@]}")
  [[ $found == yes ]] || fail "deleting $pod would erase its data, since the broker writes" \
    "outside its persistent volumes: give it such a volume, or set keeps-data = false in driver.toml"
}

# The log ends with its pod. What this prints is stored with the output of the commands.
print_log() { $KUBECTL logs "$pod" -c "$CONTAINER" "$@"; }

# A new pod starts at once, but a container that has crashed only after a back-off of up to minutes.
# So the pod is deleted first, which also keeps the kubelet from restarting the broker in it. That
# sends SIGTERM, which the broker cannot handle while it is stopped.
kill_broker() {
  local pids
  pids=$(broker_pid)
  require_persistent_data "$pids"
  print_log || true
  signal STOP "$pids"
  if ! $KUBECTL delete pod "$pod" --wait=false --grace-period=5; then
    signal CONT "$pids"
    return 1
  fi
  # The container may end before kubectl has a response. At the latest, the kubelet kills it.
  inside kill_stopped $pids || true
}

stop_broker() {
  local pids
  pids=$(inside find_processes "$PROCESS")
  [[ $pids ]] || fail "no process in $pod has the word $PROCESS in its command line (PROCESS)"
  require_persistent_data "$pids"
  print_log || true
  $KUBECTL delete pod "$pod" --grace-period=20
}

# Lets the pod connect to DNS and to every pod but those named. Policies only add up what they
# allow, and the operator's allow replication to come in: so this one is about what goes out.
policy() {
  local label names spared=
  label=$(name_label)
  printf -v names '"%s",' "$@"
  [[ " $SPARES " != *" controller "* ]] || spared=", {\"port\": $CONTROLLER_PORT}"
  cat <<JSON
{
  "apiVersion": "networking.k8s.io/v1",
  "kind": "NetworkPolicy",
  "metadata": {"name": "$policy", "labels": {"app.kubernetes.io/managed-by": "harness"}},
  "spec": {
    "podSelector": {"matchLabels": {"$label": "$pod"}},
    "policyTypes": ["Egress"],
    "egress": [
      {"ports": [{"port": 53, "protocol": "UDP"}, {"port": 53}$spared]},
      {"to": [{"namespaceSelector": {}, "podSelector": {"matchExpressions": [
        {"key": "$label", "operator": "NotIn", "values": [${names%,}]}
      ]}}]}
    ]
  }
}
JSON
}

# Sets $pods, and $pod to the pod of broker $NODE_ID.
find_pod() {
  pods=$(list_pods) || return
  pod=$(pod_of "$NODE_ID") || return
  pod=${pod%% *}
}

# Whether the pod reaches all the brokers from which it is to be cut off.
reaches_peers() {
  local id peer
  find_pod || return
  for id in $PEER_IDS; do
    peer=$(pod_of "$id") || return
    if [[ $(inside try_connection "${peer##* }" "$REPLICATION_PORT" "$SILENCE") != yes ]]; then
      echo "$pod does not reach ${peer%% *} on port $REPLICATION_PORT before the cut" >&2
      return 1
    fi
  done
}

# Whether the pod reaches broker $PEER_ID. It fails while one of the two pods is being replaced.
reaches_peer() {
  local peer result
  find_pod || return
  peer=$(pod_of "$PEER_ID") || return
  result=$(reaches "${peer%% *}" "${peer##* }")
  [[ $result ]] && echo "$result"
}

# Repeats a function while it fails because a pod is missing, has no address or is starting.
when_pods_are_back() {
  local deadline=$((SECONDS + RETURNS_WITHIN))
  while ((SECONDS < deadline)); do
    if "$1" 2>/dev/null; then return; fi
    sleep 1
  done
  "$1"
}

cut_links() {
  local id peers name ip names=() filter= witness_name witness answer reached manifest
  when_pods_are_back reaches_peers
  peers=$(for id in $PEER_IDS; do pod_of "$id"; done)
  read -r witness_name witness <<<"$peers"
  # Who has lost every broker loses the dedicated controllers, too.
  [[ $ISOLATED != true ]] || peers=$(grep -v "^$pod " <<<"$pods")
  while read -r name ip; do
    names+=("$name")
    [[ $ip == "<none>" ]] || filter+="${filter:+ or }dst $ip"
  done <<<"$peers"

  # Brokers keep their connections, and Kubernetes leaves it to the network plugin whether a policy
  # holds for those. One of our own, made before the policy, tells.
  coproc inside hold_connection "$witness" "$REPLICATION_PORT" "$SILENCE"
  exec 3<&"${COPROC[0]}" 4>&"${COPROC[1]}"
  read -r <&3 || fail "$pod does not reach $witness:$REPLICATION_PORT before the cut"

  manifest=$(policy "${names[@]}")
  $KUBECTL apply -f - <<<"$manifest"
  SECONDS=0
  while true; do
    reached=$(reaches "$witness_name" "$witness")
    [[ $reached == yes ]] || break
    ((SECONDS < ENFORCED_WITHIN)) || fail "$pod still reaches $witness: the network plugin" \
      "enforces no policies, or another policy allows this pod's egress"
    sleep 0.2
  done
  if [[ $SEVER_IMAGE ]]; then
    # Only root keeps NET_ADMIN, and the container would inherit the pod's user.
    $KUBECTL debug "$pod" --image="$SEVER_IMAGE" --profile=netadmin --attach \
      --custom <(echo '{"securityContext": {"runAsUser": 0, "runAsNonRoot": false}}') \
      -- ss -Kt "$filter"
  fi

  echo >&4
  read -r answer <&3
  [[ $answer == cut ]] || fail "the policy spares established connections, so $pod is not cut" \
    "off: SEVER_IMAGE has to name an image whose ss can end them (targets/kubernetes/README.md)"
}

# Not named after the pod, which may be gone when it is time to heal.
policy="harness-cut-$(cksum <<<"$SELECTOR" | cut -d' ' -f1)-$NODE_ID"
case $1 in
  stop) find_pod; stop_broker ;;
  kill) find_pod; kill_broker ;;
  pause) find_pod; pid=$(broker_pid); signal STOP "$pid" ;;
  resume)
    find_pod
    # A liveness probe may have ended it meanwhile.
    pid=$(inside find_processes "$PROCESS")
    [[ -z $pid ]] || signal CONT "${pid//$'\n'/ }"
    ;;
  cut) cut_links ;;
  heal) $KUBECTL delete networkpolicy "$policy" --ignore-not-found ;;
  reaches) when_pods_are_back reaches_peer ;;
  logs)
    find_pod
    print_log --previous 2>/dev/null || true
    print_log
    ;;
  *) fail "there is no command $1" ;;
esac
