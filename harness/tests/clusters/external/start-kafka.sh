# The command of a container of Apache Kafka: its arguments are the lines of its properties. It
# suits every image with Java on the PATH and Kafka's jars in /opt/kafka/libs: ours, and the
# published apache/kafka.
set -eu
properties=/tmp/server.properties
# Secrets must not be in the list of processes, and come in files: `@FILE` stands for the lines in
# it, and `format@FILE` has further arguments of `format`.
format=/tmp/format.arguments
echo kafka.tools.StorageTool format >"$format"
for line; do
  case $line in
  @*) cat "${line#@}" ;;
  format@*) cat "${line#format@}" >>"$format" ;;
  *) printf '%s\n' "$line" ;;
  esac
done >"$properties"
# The same for all brokers; a cluster of ours lives for one run.
cluster=4L6g3nShT-eMCtK--X86sw
java="java -cp /opt/kafka/libs/* -Xms256m -Xmx512m -XX:+UseG1GC -XX:+ExitOnOutOfMemoryError"
java="$java -Dorg.apache.logging.log4j.level=INFO -Djava.awt.headless=true"
set -f # the star is for Java
if [ ! -e /data/log/meta.properties ]; then
  $java "@$format" -t "$cluster" -c "$properties" --ignore-formatted
  # `format` leaves that to the kernel, which has half a minute for it. Nobody formats a disk and
  # loses power at once; a run may.
  find /data -exec sync {} +
fi
exec $java kafka.Kafka "$properties"
