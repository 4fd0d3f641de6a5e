# What the scripts of this folder share.
set -euo pipefail
: "${BROKERS:?start this by broker/compat/with-cluster}" "${SCRATCH:?}"

# expect WHAT PATTERN COMMAND...: what the command prints, as one line, matches the pattern.
expect() {
  local what=$1 pattern=$2 said
  shift 2
  said=$("$@" 2>&1 | tr -s ' \t\n' ' ') || said+="(failed)"
  [[ $said =~ $pattern ]] || { printf 'FAILED: %s\nwanted: %s\ngot: %s\n' "$what" "$pattern" "$said"; exit 1; }
  echo "ok: $what"
}

# eventually WHAT PATTERN COMMAND...: the same, within a minute.
eventually() {
  local deadline=$((SECONDS + 60))
  until (expect "$@" >/dev/null); do
    ((SECONDS < deadline)) || { expect "$@"; return; }
    sleep 0.2
  done
  echo "ok: $1"
}
