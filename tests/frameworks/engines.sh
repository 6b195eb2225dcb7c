#!/usr/bin/env bash
# Installs and runs Flink, Spark and releases of Kafka Streams. `make test` does not need them.
#
#   engines.sh install [ENGINE...]      downloads the jars that their pom.xml lists, once per machine
#   engines.sh flink ARG...             runs flink/Job.java
#   engines.sh spark ARG...             runs spark/Job.java
#   engines.sh streams-VERSION ARG...   runs java with that release of Kafka Streams
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/engines

download() {
  local pom=$here/${1%-*}/pom.xml dir=$cache/$1
  cmp -s "$pom" "$dir/.done" && return
  command -v mvn > /dev/null || { echo "engines: please install maven" >&2; exit 1; }
  echo "engines: downloading $1 into $dir" >&2
  rm -rf "$dir"
  mkdir -p "$dir"
  cp "$pom" "$dir/pom.xml"
  mvn -q -B -f "$dir/pom.xml" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$dir/libs" \
    -Dengine.version="${1#*-}" >&2
  cp "$pom" "$dir/.done"
}

# Flink and Spark load the job's classes by name, so the classes must be on the class path.
compile() {
  local source=$here/$1/Job.java dir=$cache/$1
  cmp -s "$source" "$dir/.compiled" && return
  rm -rf "$dir/classes"
  javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -proc:none -cp "$dir/libs/*" -d "$dir/classes" "$source"
  cp "$source" "$dir/.compiled"
}

is_installed() {
  case $1 in
    streams-*) [ -e "$cache/$1/.done" ] ;;
    *) cmp -s "$here/$1/Job.java" "$cache/$1/.compiled" ;;
  esac
}

run() {
  local dir=$cache/$1 package opens=()
  is_installed "$1" || { echo "engines: run '$0 install $1' first" >&2; exit 1; }
  shift
  for package in java.lang java.lang.invoke java.net java.nio java.util sun.nio.ch sun.util.calendar; do
    opens+=("--add-opens=java.base/$package=ALL-UNNAMED")
  done
  SPARK_LOCAL_IP=127.0.0.1 exec java -Xms128m -Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC "${opens[@]}" \
    -Djava.io.tmpdir="${TMPDIR:-/tmp}" -Dorg.slf4j.simpleLogger.defaultLogLevel="${LOGLEVEL:-warn}" \
    -cp "$dir/classes:$dir/libs/*" "$@"
}

case ${1:-} in
  install)
    shift
    [ $# != 0 ] || set -- flink spark streams-4.2.0 streams-4.3.1
    for engine; do
      download "$engine"
      [[ $engine == streams-* ]] || compile "$engine"
    done
    ;;
  flink | spark) run "$1" Job "${@:2}" ;;
  streams-*) run "$@" ;;
  *) sed -n '2,7p' "$0" >&2; exit 2 ;;
esac
