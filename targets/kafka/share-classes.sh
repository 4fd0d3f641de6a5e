# A step of build-image.sh, inside the image. It starts a broker once and replaces the JVM's class
# data sharing archive with one of the classes that were loaded. That halves the CPU time of every
# later start with the class path `/opt/kafka/libs/*`, and leaves the JIT compiler as it is.
set -euf # the star is for Java
work=$(mktemp -d)
cat >"$work/properties" <<PROPERTIES
process.roles=broker,controller
node.id=1
controller.quorum.voters=1@127.0.0.1:9093
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
log.dirs=$work/log
PROPERTIES
java="java -cp /opt/kafka/libs/* -XX:TieredStopAtLevel=1"
fail() {
  tail -n 20 "$work/output" >&2
  exit 1
}
$java kafka.tools.StorageTool format -t 4L6g3nShT-eMCtK--X86sw -c "$work/properties" \
  >"$work/output" 2>&1 || fail
timeout 300 $java "-XX:DumpLoadedClassList=$work/classes" kafka.Kafka "$work/properties" \
  >"$work/output" 2>&1 &
broker=$!
until grep -q 'Kafka Server started' "$work/output"; do
  kill -0 "$broker" || fail
  sleep 1
done
kill "$broker"
wait "$broker" || true
$java -Xshare:dump "-XX:SharedClassListFile=$work/classes" >"$work/output" 2>&1 || fail
rm -r "$work"
