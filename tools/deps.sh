#!/usr/bin/env bash
# Installs the system packages that the build needs, if they are missing. `deps.sh arm64` adds those of a cross build,
# and `deps.sh publish` those that push images.
set -euo pipefail

say() { echo "deps: $*" >&2; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

has_libclang() {
  [ -n "${LIBCLANG_PATH:-}" ] && return
  compgen -G '/usr/lib/llvm-*/lib/libclang.so*' >/dev/null || compgen -G '/usr/lib/*/libclang.so*' >/dev/null \
    || compgen -G '/usr/lib/*/libclang-[0-9]*' >/dev/null
}

system_packages() {
  local want=()
  command -v cc >/dev/null && command -v c++ >/dev/null && command -v make >/dev/null \
    || want+=(build-essential)                     # RocksDB is C++, zstd and the TLS library are C
  has_libclang || want+=(libclang-dev)             # the RocksDB binding reads its header with it
  if [ "${1:-}" = arm64 ]; then
    command -v aarch64-linux-gnu-g++ >/dev/null || want+=(g++-aarch64-linux-gnu)
    command -v qemu-aarch64 >/dev/null || want+=(qemu-user)
  fi
  [ "${1:-}" != publish ] || command -v skopeo >/dev/null || want+=(skopeo)
  [ "${#want[@]}" = 0 ] && return
  command -v apt-get >/dev/null || { say "please install: ${want[*]} (this is not Debian or Ubuntu)"; exit 1; }
  say "installing ${want[*]} for the build"
  as_root apt-get update -qq
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${want[@]}" >&2
}

system_packages "$@"
"$(dirname "$0")/../patches/rocksdb-sys/prebuilt.sh" install || say "cannot install RocksDB; the build compiles it"
