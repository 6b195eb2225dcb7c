#!/usr/bin/env bash
# Installs one piece of software for the tests of deliveries, if it is missing, and prints its path.
#
#   services/delivery/tests/software.sh NAME
#
# It runs software/NAME.sh with bash, in an empty directory of the cache, which is also the script's argument. The script
# runs again when its text changes. If it prints a path, that is the result; otherwise the directory is.
set -euo pipefail

here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
# pyenv looks for .python-version here, although packages are installed from another directory.
export PYENV_DIR=$here
script=$here/software/${1:-}.sh
[ -f "$script" ] || { echo "software: there is no script $script" >&2; exit 2; }
directory=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/delivery/$1

# Several test programs run at the same time.
mkdir -p "$(dirname "$directory")"
exec 9> "$directory.lock"
flock 9

if ! cmp -s "$script" "$directory/.done" || [ ! -e "$(cat "$directory/.path")" ]; then
  echo "software: installing $1" >&2
  rm -rf "$directory"
  mkdir "$directory"
  path=$(cd "$directory" && bash "$script" "$directory" 9>&- | tail -n 1)
  [[ $path == /* && -e $path ]] || path=$directory
  echo "$path" > "$directory/.path"
  cp "$script" "$directory/.done"
fi
cat "$directory/.path"
