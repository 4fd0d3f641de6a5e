# shellcheck shell=bash
# What the scripts of this folder share. $KUBERNETES_LAB is the folder for the cluster's programs
# and state.

here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
KUBERNETES_LAB=$(realpath -m "${KUBERNETES_LAB:-${CARGO_TARGET_DIR:-$here/../../target}/kubernetes}")
tools=$KUBERNETES_LAB/tools
state=$KUBERNETES_LAB/state
export KUBERNETES_LAB PATH=$tools/bin:$PATH KUBECONFIG=$state/kubeconfig

fail() {
  echo "error: $*" >&2
  exit 1
}

# Repeats a command until it succeeds, for three minutes at most.
await() {
  local deadline=$((SECONDS + 180))
  until "$@" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || fail "this did not succeed within three minutes: $*"
    sleep 0.5
  done
}

# Runs kubectl as the cluster's administrator.
admin() { "$here/cluster" run kubectl --context=lab "$@"; }
