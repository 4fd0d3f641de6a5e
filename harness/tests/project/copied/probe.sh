# shellcheck shell=sh
# Prints what a container sees. It first waits for the file in each variable AWAIT_NAME.
env | while IFS='=' read -r name file; do
  case $name in AWAIT_*) ;; *) continue ;; esac
  polls=0
  until [ -s "$file" ]; do
    [ $((polls += 1)) -lt 300 ] || { echo "$file never came"; break; }
    sleep 0.1
  done
done

# The engine draws a host name, and the harness adds the others.
env -u HOSTNAME -u KAFKA_BOOTSTRAP_SERVERS -u GROUP_ID -u APPLICATION_INSTANCE env | sort
id -u
id -G
pwd
cat /proc/self/limits
if [ -t 1 ]; then echo terminal; fi
find /seen /run/secrets -type f 2>/dev/null | sort | while read -r file; do
  echo "$(find "$file" -printf '%p %m %U'): $(cat "$file")"
done
find /seen -mindepth 1 -maxdepth 1 -type d | sort | while read -r folder; do
  if (: >"$folder/new") 2>/dev/null; then echo "$folder is writable" && rm "$folder/new"; fi
done
for host in kafka broker log fixed-kafka database db store hidden included replicas static; do
  if getent hosts "$host" >/dev/null; then echo "$host resolves"; fi
done
echo end
