#!/usr/bin/env bash
# conda-forge's build of RocksDB, which the quick profile links instead of compiling the sources.
#
#   prebuilt.sh install   installs it once per machine, if micromamba is there
#   prebuilt.sh path      prints its directory, or fails if it is not installed
set -euo pipefail

# The version of the sources, such as 11.8.1 in "0.19.0+11.8.1".
version=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p}' "$(dirname "$0")/sources/Cargo.lock")
prefix=$(realpath -m "${WEIR_CACHE:-${XDG_CACHE_HOME:-${HOME:-}/.cache}/weir}/rocksdb-$version")
library=$prefix/lib/librocksdb-prebuilt.so

install_library() {
  echo "deps: installing RocksDB $version from conda-forge" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "rocksdb=$version=*default" patchelf >&2
  # A program stores this name and loads the library by it, so it needs no search path.
  "$prefix/bin/patchelf" --set-soname "$library" --output "$library.new" "$prefix/lib/librocksdb.so"
  mv "$library.new" "$library"
}

case ${1:-} in
  install) if [ ! -e "$library" ] && command -v micromamba > /dev/null; then install_library; fi ;;
  path) [ -e "$library" ] && echo "$prefix" ;;
  *) sed -n '2,5p' "$0" >&2; exit 2 ;;
esac
