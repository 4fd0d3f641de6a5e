# What the scripts share that run Apache Kafka's own programs. Their argument names its jars.
here=$(cd "$(dirname "$0")" && pwd)
. "$here/expect.sh"
refuse() { echo "error: $*" >&2; exit 64; }
[ $# = 1 ] || refuse "name the folder with the jars of Apache Kafka; $here/get-kafka makes one"
libs=$1
command -v javac >/dev/null || refuse "javac not found; on Debian: apt install default-jdk-headless"

# needs_jar NAME: Java would only name a missing class.
needs_jar() {
  compgen -G "$libs/$1-[0-9]*.jar" >/dev/null ||
    refuse "$libs has no jar of $1; get it with: $here/get-kafka $libs"
}
needs_jar kafka-clients

# Short runs gain nothing from Java's second compiler or from parallel collection.
java=(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xmx384m "-Djava.io.tmpdir=$SCRATCH"
  -cp "$libs/*:$SCRATCH/classes")

tools=org.apache.kafka.tools
# run CLASS ARGUMENT...: one of Kafka's console tools.
run() { timeout 120 "${java[@]}" "$1" --bootstrap-server "$BROKERS" "${@:2}"; }

# compile FILE...: puts classes of this folder on the class path of "${java[@]}".
compile() {
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -proc:none -cp "$libs/*" \
    -d "$SCRATCH/classes" "${@/#/$here/}"
}

needs_three_brokers() {
  [[ $BROKERS == *,*,* ]] || refuse "a broker is killed, so start three: with-cluster 3 $0 $libs"
}

# exactly_once copies|counts INPUT OUTPUT CLASS ARGUMENT...: see ExactlyOnce.java.
exactly_once() {
  cat >"$SCRATCH/log4j2.properties" <<END
rootLogger.level=INFO
rootLogger.appenderRef.out.ref=out
appender.out.type=Console
appender.out.name=out
appender.out.layout.type=PatternLayout
appender.out.layout.pattern=[%d] %p %m (%c{1})%n
END
  "${java[@]}" ExactlyOnce "${@:1:3}" \
    "${java[@]}" "-Dlog4j2.configurationFile=$SCRATCH/log4j2.properties" "${@:4}"
}
