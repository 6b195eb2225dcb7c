# To be sourced: runs Weir on loopback in a temporary directory. At the end of the script, it stops all background jobs and
# deletes that directory. WEIR selects the binary, and WEIR_PORT the first of 50 ports.
# shellcheck shell=bash
builds=$(dirname "${BASH_SOURCE[0]}")/../target
# The default is the newer one of the binaries of `make run` and `make build`.
if [ "$builds/debug/weir" -nt "$builds/release/weir" ]; then newest=debug; else newest=release; fi
WEIR=$(realpath -m "${WEIR:-$builds/$newest/weir}")
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}
work=$(mktemp -d -t weir.XXXXXX)
work=$(realpath "$work")
# Further lines for the properties of each node.
more_settings=()
# A program that starts each node. Its arguments are the log directory and the command.
node_wrapper=
# The nodes after the third are only brokers.
node_count=3

# A closed terminal sends SIGHUP twice, and the second one would end the clean-up.
ignore_signals() { trap '' INT TERM HUP; }

stop_all() {
  ignore_signals
  exec 2> /dev/null
  for pid in $(jobs -p); do kill -KILL -- "-$pid" || true; done
  wait
  rm -rf "$work"
}
trap stop_all EXIT
trap 'ignore_signals; exit 130' INT TERM HUP

# Starts a command in a process group of its own, so that its children end with it.
in_background() { # LOG COMMAND...
  set -m
  "${@:2}" >> "$work/$1.log" 2>&1 < /dev/null &
  set +m
}

weir() { "$WEIR" "$@"; }

address() { # NODE OFFSET
  echo "127.0.0.1:$((${WEIR_PORT:-9700} + 10 * $1 + $2))"
}

write_settings() { # NODE SETTING...
  local roles=broker listeners
  listeners=PLAINTEXT://$(address "$1" 2)
  (($1 > 3)) || roles+=,controller listeners+=,CONTROLLER://$(address "$1" 3)
  cat > "$work/node-$1.properties" <<END
node.id=$1
cluster.id=${work##*.}
log.dirs=$work/node-$1
process.roles=$roles
controller.listener.names=CONTROLLER
controller.quorum.voters=1@$(address 1 3),2@$(address 2 3),3@$(address 3 3)
listeners=$listeners
default.replication.factor=3
min.insync.replicas=2
weir.http.address=$(address "$1" 4)
weir.registry.address=$(address "$1" 5)
weir.aws.address=$(address "$1" 6)
weir.delivery.allowed.destinations=file://$work/lake/,loopback
END
  printf '%s\n' "${@:2}" >> "$work/node-$1.properties"
}

# As under systemd, a node that fails starts again, unless the file node-ID.off exists.
keep_running() { # NODE
  while true; do
    ${node_wrapper:+"$node_wrapper" "$work/node-$1"} "$WEIR" server --config "$work/node-$1.properties" &
    echo $! > "$work/node-$1.pid"
    wait $! || true
    sleep 20
    while [ -e "$work/node-$1.off" ]; do sleep 1; done
  done
}

prepare_environment() {
  local name
  [ -x "$WEIR" ] || { echo "$WEIR is missing; run make quick" >&2; exit 1; }
  # A variable such as WEIR_LOG_DIRS would override the nodes' files, and point them to the user's own data.
  for name in "${!WEIR_@}"; do
    [[ $name == WEIR_CACHE || $name == WEIR_LOG ]] || export -n "${name?}"
  done
  unset "${!AWS_@}"
}

# Starts the nodes, and exports the variables with which Weir's and AWS's clients find them.
start_cluster() {
  local id offset place
  prepare_environment
  WEIR_BOOTSTRAP=$(address 1 2),$(address 2 2),$(address 3 2)
  WEIR_SCHEMA_REGISTRY=http://$(address 1 5),http://$(address 2 5)
  AWS_ENDPOINT_URL=http://$(address 1 6)
  export WEIR_BOOTSTRAP WEIR_SCHEMA_REGISTRY AWS_ENDPOINT_URL AWS_DEFAULT_REGION=us-east-1 AWS_CONFIG_FILE=/dev/null
  export AWS_ACCESS_KEY_ID=dummy AWS_SECRET_ACCESS_KEY=dummy AWS_EC2_METADATA_DISABLED=true no_proxy=127.0.0.1
  for id in $(seq "$node_count"); do
    for offset in 2 3 4 5 6; do
      place=$(address "$id" "$offset")
      ! (: < "/dev/tcp/${place/://}") 2> /dev/null || { echo "$place is in use; set WEIR_PORT to another port" >&2; exit 1; }
    done
    write_settings "$id" "${more_settings[@]}"
    in_background "node-$id" keep_running "$id"
  done
  mkdir "$work/lake"
  for id in $(seq "$node_count"); do
    weir broker wait "$id" --timeout 60 > /dev/null || { tail "$work/node-$id.log" >&2; exit 1; }
  done
}

# Ends the script unless it has no argument, --stay or --only-install.
check_arguments() {
  [[ $* =~ ^(--stay|--only-install)?$ ]] || { echo "usage: $0 [--stay | --only-install]" >&2; exit 2; }
}

# Prints the command that connects another terminal to this cluster.
print_connection() {
  local name exported=(WEIR_{BOOTSTRAP,COMMAND_CONFIG,PROFILE,SCHEMA_REGISTRY} POSTGRES_URL OPENSEARCH_URL)
  {
    echo "unset ${exported[*]} \$(env | grep -o '^AWS_[A-Z0-9_]*')"
    for name in "${exported[@]}" "${!AWS_@}" no_proxy; do
      if printenv "$name" > /dev/null; then printf 'export %s=%q\n' "$name" "${!name}"; fi
    done
    printf 'export PATH=%q EXAMPLE=%q\n' "${WEIR%/*}:$PATH" "$work"
  } > "$work/environment"
  printf '  . %q\n' "$work/environment"
}

# With --stay, keeps everything running until Ctrl-C.
stay_if() { # ARGUMENT [CONSOLE]
  [ "$1" = --stay ] || return 0
  printf '\nThe console: %s\nREADME.md has commands to try. First run this in another terminal:\n\n' "${2:-http://$(address 2 4)/}"
  print_connection
  printf '\nCtrl-C stops everything and deletes the data.\n'
  wait
}

# Installs requirements.txt of the current directory once, and puts that Python into the PATH.
use_python() {
  local venv=$cache/examples/${PWD##*/}
  if ! cmp -s requirements.txt "$venv/requirements.txt"; then
    echo "installing $(paste -sd' ' requirements.txt)"
    python3 -m venv --clear "$venv"
    "$venv/bin/pip" -q --disable-pip-version-check install -r requirements.txt
    cp requirements.txt "$venv"
  fi
  export PATH=$venv/bin:$PATH PYTHONDONTWRITEBYTECODE=1
}

# Downloads Maven artifacts once, and prints their directory.
install_jars() { # NAME GROUP:ARTIFACT:VERSION...
  local dir=$cache/examples/jars/$1 coordinates group artifact version
  if [ "$(cat "$dir/.done" 2> /dev/null)" != "$*" ]; then
    echo "installing $1" >&2
    rm -rf "$dir"
    mkdir -p "$dir"
    {
      echo '<project><modelVersion>4.0.0</modelVersion>'
      echo '<groupId>weir</groupId><artifactId>example</artifactId><version>1</version><dependencies>'
      for coordinates in "${@:2}"; do
        IFS=: read -r group artifact version <<< "$coordinates"
        echo "<dependency><groupId>$group</groupId><artifactId>$artifact</artifactId><version>$version</version></dependency>"
      done
      echo '</dependencies></project>'
    } > "$dir/pom.xml"
    mvn -q -B -f "$dir/pom.xml" dependency:copy-dependencies -DoutputDirectory="$dir/libs" >&2 || return
    echo "$*" > "$dir/.done"
  fi
  echo "$dir/libs"
}

# Runs a Java source file on a local Spark, which tests/frameworks/engines.sh has installed. SPARK_JARS is a directory
# of further jars.
spark() { # FILE ARG...
  SPARK_LOCAL_IP=127.0.0.1 java -Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$work" \
    --add-opens=java.base/{java.lang,java.lang.invoke,java.net,java.nio,java.util,sun.nio.ch,sun.util.calendar}=ALL-UNNAMED \
    -Dspark.master='local[1]' -Dspark.ui.enabled=false -Dspark.log.level=WARN -Dspark.sql.shuffle.partitions=1 \
    -Dspark.sql.warehouse.dir="$work/warehouse" -Dspark.sql.streaming.checkpointLocation="$work/checkpoints" \
    -cp "$cache/engines/spark/libs/*${SPARK_JARS:+:$SPARK_JARS/*}" "$@" >> "$work/spark.log" 2>&1 ||
    { tail -n 60 "$work/spark.log" >&2; return 1; }
}

# Repeats a command until it succeeds, and prints its last output. At the time-out, it prints the end of each log and fails.
retry_for() { # SECONDS COMMAND...
  local output deadline=$((SECONDS + $1))
  until output=$("${@:2}" 2>&1); do
    if ((SECONDS > deadline)); then
      tail -n 20 "$work"/*.log >&2
      printf '\n%s still fails after %s s\n%s\n' "${*:2}" "$1" "$output" >&2
      return 1
    fi
    sleep 2
  done
  [ -z "$output" ] || echo "$output"
}
