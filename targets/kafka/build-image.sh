#!/usr/bin/env bash
# Builds the image `harness-kafka:VERSION`, in which the harness runs Apache Kafka, without any
# container registry: Kafka's jars come from Maven Central, Java from Debian or conda-forge.
#
#   targets/kafka/build-image.sh            # the release in pom.xml, unless the image exists
#   targets/kafka/build-image.sh 2.8.2      # any release from 0.10.2 on
#   targets/kafka/build-image.sh --force    # builds it again
#
# It needs Docker, Maven, mmdebstrap and Python (Debian: apt install maven mmdebstrap python3), and
# micromamba for releases before 3.1. The first image takes some minutes for the root file system,
# which all images share.
set -euo pipefail
here="$(cd "$(dirname "$0")" && pwd)"
usage="usage: build-image.sh [--force] [VERSION]"

fail() {
  echo "error: $*" >&2
  exit 1
}

has_image() {
  docker image inspect "$1" >/dev/null 2>&1
}

# Whether the release is older than $1.
before() {
  ! printf '%s\n' "$1" "$version" | sort --check=quiet --version-sort
}

require() {
  command -v "$1" >/dev/null 2>&1 || fail "$1 not found; $2"
}

# With libfaketime, by which `--nemesis clock` changes a broker's time.
build_java_17() {
  echo "== a root file system with Java 17"
  require mmdebstrap "on Debian: apt install mmdebstrap"
  local keyring=/usr/share/keyrings/debian-archive-keyring.gpg
  [ -e "$keyring" ] || fail "$keyring not found; on Ubuntu: apt install debian-archive-keyring"
  # shellcheck disable=SC2016 # mmdebstrap expands $1
  mmdebstrap --keyring="$keyring" --variant=minbase --include=openjdk-17-jre-headless,libfaketime \
    --essential-hook='mkdir -p "$1/usr/share/man/man1"' bookworm "$work/jre.tar"
  docker import "$work/jre.tar" "$java_17" >/dev/null
}

# A layer on top of the other, because Debian no longer has Java 8.
build_java_8() {
  echo "== Java 8"
  require micromamba "releases before 3.1 need it to get Java 8 from conda-forge"
  micromamba create --quiet --yes --no-deps --always-copy --prefix "$work/conda" \
    --override-channels --channel conda-forge openjdk=8
  mkdir -p "$work/java/root/opt" "$work/java/root/usr/local/bin"
  cp -RL "$work/conda/jre" "$work/java/root/opt/java8"
  ln -s /opt/java8/bin/java "$work/java/root/usr/local/bin/java"
  printf 'FROM %s\nCOPY root /\n' "$java_17" >"$work/java/Dockerfile"
  docker build -q -t "$java_8" "$work/java" >/dev/null
}

force=false
version=
for argument; do
  case $argument in
  --force) force=true ;;
  -h | --help) echo "$usage" && exit 0 ;;
  *)
    [[ -z $version && $argument =~ ^[0-9]+(\.[0-9]+){2,3}$ ]] ||
      fail "unexpected argument '$argument'; $usage, with one release such as 2.8.2 or 0.10.2.2"
    version=$argument
    ;;
  esac
done
: "${version:=$(sed -n 's:.*<kafka.version>\(.*\)</kafka.version>.*:\1:p' "$here/pom.xml")}"
! before 0.10.2 || fail "Kafka $version is too old: the harness needs 0.10.2 or later"
image="harness-kafka:$version"

require docker "on Debian: apt install docker.io"
if ! $force && has_image "$image"; then
  echo "$image is there already"
  exit 0
fi
require mvn "on Debian: apt install maven"
require python3 "on Debian: apt install python3"

java_17=harness-jre:bookworm-17-faketime
java_8=harness-jre:bookworm-8-faketime
if before 2.4; then scala=2.11; else scala=2.13; fi
if before 3.1; then java=$java_8; else java=$java_17; fi
if before 4.0; then logging=log4j; else logging=log4j2; fi
if before 0.11; then profiles=$logging,newer-zookeeper; else profiles=$logging; fi

work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
libs="$work/root/opt/kafka/libs"
mkdir -p "$libs"

echo "== the jars of Apache Kafka $version"
# Some releases bring Log4j 1 and a binding for it, which would compete with the pom's.
mvn -q -B -f "$here/pom.xml" -P "$profiles" "-Dkafka.version=$version" "-Dscala.version=$scala" \
  dependency:copy-dependencies -DincludeScope=runtime -DexcludeArtifactIds=log4j,slf4j-log4j12 \
  "-DoutputDirectory=$libs" ||
  fail "Maven could not fetch org.apache.kafka:kafka_$scala:$version; is $version a release?"
# In a jar, so that the class path `/opt/kafka/libs/*` finds it without a flag.
python3 -m zipfile --create "$libs/logging-configuration.jar" "$here/$logging.properties"

has_image "$java_17" || build_java_17
has_image "$java" || build_java_8

echo "== the image"
printf 'FROM %s\nCOPY opt /opt\n' "$java" >"$work/root/Dockerfile"
if [ "$java" = "$java_17" ]; then
  cp "$here/share-classes.sh" "$work/root/opt/kafka/"
  echo "RUN sh /opt/kafka/share-classes.sh" >>"$work/root/Dockerfile"
fi
docker build -q --network none -t "$image" "$work/root" >/dev/null
echo "built $image"
