# To be sourced after cluster.sh and before any cd: runs other servers on loopback until the script ends.
# PostgreSQL and OpenSearch use the ports WEIR_PORT + 1 and + 2.
# shellcheck shell=bash
: "${work:?source cluster.sh first}"
repository=$(realpath "$(dirname "${BASH_SOURCE[0]}")/..")

# Installs a program once, and prints its path.
software() { # postgres|opensearch|iceberg-catalog|duckdb
  "$repository/services/delivery/tests/software.sh" "$1"
}

# Repeats a command until it succeeds. After five minutes, it prints the end of a log and ends the script.
wait_until() { # LOG COMMAND...
  local deadline=$((SECONDS + 300))
  until "${@:2}" > "$work/wait.log" 2>&1; do
    if ((SECONDS > deadline)); then
      echo "timed out: ${*:2}" >&2
      tail -n 20 "$work/wait.log" "$work/$1.log" >&2
      exit 1
    fi
    sleep 0.5
  done
}

is_listening() { # ADDRESS
  (: < "/dev/tcp/${1/://}") 2> /dev/null
}

require_free() { # ADDRESS
  ! is_listening "$1" || { echo "$1 is in use; set WEIR_PORT to another port" >&2; exit 1; }
}

# Exports POSTGRES_URL and libpq's variables. The user and the database are postgres, and there is no password.
# After stop_postgres, it starts the server with the same data.
start_postgres() {
  local programs place home=$work/postgres run
  programs=$(software postgres)
  place=$(address 0 1)
  require_free "$place"
  unset "${!PG@}"
  export PGHOST=${place%:*} PGPORT=${place#*:} PGUSER=postgres PGDATABASE=postgres
  export POSTGRES_URL=postgresql://postgres@$place/postgres
  mkdir -p "$home"
  run=(env -C "$home")
  # PostgreSQL does not run as root, and another user cannot read a package that is unpacked in root's cache.
  if [ "$(id -u)" = 0 ]; then
    if [[ $programs == ?*/usr/lib/* ]]; then
      [ -d "$home/usr" ] || cp -r "${programs%/usr/lib/*}/usr" "$home"
      programs=$home/usr/lib/${programs##*/usr/lib/}
    fi
    chmod o+x "$work"
    chown -R nobody "$home"
    run+=(setpriv --reuid nobody --regid "$(id -g nobody)" --clear-groups)
  fi
  run+=(env "LD_LIBRARY_PATH=$programs/../lib")
  [ -d "$home/data" ] || "${run[@]}" "$programs/initdb" -D data -U postgres -A trust -E UTF8 --no-locale --no-sync > /dev/null
  in_background postgres "${run[@]}" "$programs/postgres" -D data -h "$PGHOST" -k '' -c wal_level=logical -c jit=off
  postgres_pid=$!
  # A killed server would leave its shared memory behind.
  trap 'ignore_signals; stop_postgres; stop_all' EXIT
  wait_until postgres grep -q '^ready' "$home/data/postmaster.pid"
}

# Stops the server without a checkpoint, as in a crash.
stop_postgres() {
  [ -n "${postgres_pid:-}" ] || return 0
  kill -QUIT "$postgres_pid" || true
  wait "$postgres_pid" || true
  postgres_pid=
}

# Exports OPENSEARCH_URL.
start_opensearch() {
  local jars
  jars=$(software opensearch)/lib
  require_free "$(address 0 2)"
  OPENSEARCH_URL=http://$(address 0 2)
  export OPENSEARCH_URL
  in_background opensearch java -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$work" -cp "$jars/*" \
    "$repository/services/delivery/tests/software/Search.java" "$work/opensearch" "${OPENSEARCH_URL##*:}"
  wait_until opensearch curl -fsS --noproxy '*' "$OPENSEARCH_URL/_cluster/health?wait_for_status=yellow"
}

# Unpacks Debian packages and their missing libraries once, and prints the directory. Installing them would start a server.
unpack_packages() ( # PACKAGE...
  set -e
  directory=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/examples/$1
  if [ ! -e "$directory/.done" ]; then
    echo "unpacking $*" >&2
    rm -rf "$directory"
    mkdir -p "$directory/libraries"
    cd "$directory"
    mapfile -t libraries < <(apt-get --simulate --no-install-recommends install "$@" | awk '/^Inst lib/ { print $2 }')
    apt-get download -qq "$@" "${libraries[@]}" >&2 || { echo "the download failed; run apt-get update" >&2; exit 1; }
    for package in ./*.deb; do dpkg-deb --extract "$package" .; done
    rm ./*.deb
    find "$directory" -name libraries -prune -o -name 'lib*.so.*' -exec ln -sft libraries {} +
    touch .done
  fi
  echo "$directory"
)
