#!/usr/bin/env bash
# Cross-compiles for arm64. `tools/deps.sh arm64` installs the compiler and the emulator.
#
#   arm64.sh cargo COMMAND ARG...   runs cargo with the release profile; tests run under emulation
#   arm64.sh binary                 prints the path of the `weir` that cargo builds
#   arm64.sh run PROGRAM ARG...     runs a program under emulation
#   arm64.sh unpack DIR PACKAGE...  downloads arm64 packages with their dependencies, and unpacks them in DIR/root
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
target=aarch64-unknown-linux-gnu
# The processor of AWS Graviton2 and Ampere Altra. QEMU's default has pointer authentication, which is slow to emulate.
emulator=(qemu-aarch64 -cpu "${QEMU_CPU:-neoverse-n1}" -L "${QEMU_LD_PREFIX:-/usr/aarch64-linux-gnu}")
fail() { echo "arm64.sh: $*" >&2; exit 1; }

run_cargo() {
  cd "$root"
  [ -d "$("${RUSTC:-rustc}" --print target-libdir --target $target)" ] ||
    fail "Rust's library for arm64 is missing; run 'rustup target add $target'"
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
  export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=${emulator[*]}
  export TARGET_CC=aarch64-linux-gnu-gcc HOST_CXX=${CXX:-c++} CXX=aarch64-linux-gnu-g++
  export BINDGEN_EXTRA_CLANG_ARGS=--sysroot=/usr/aarch64-linux-gnu
  # A plain `cargo build --target` compiles RocksDB with the native compiler, and caches it under the name of the target.
  export WEIR_CACHE=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/arm64
  exec cargo "$1" --release --locked --target $target --target-dir target/arm64 "${@:2}"
}

# With its own lists and an empty status, apt needs no root and installs nothing.
unpack() {
  local dir package
  dir=$(realpath -m "$1")
  local apt=(apt-get -qq -o "Dir::State=$dir" -o "Dir::State::status=$dir/status" -o "Dir::Cache=$dir"
    -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o "APT::Sandbox::User=$(id -un)")
  mkdir -p "$dir"/{lists/partial,archives/partial,root/usr/{bin,lib}}
  touch "$dir/status"
  ln -sf usr/bin usr/lib "$dir/root"
  { "${apt[@]}" update && "${apt[@]}" install --download-only --no-install-recommends "${@:2}"; } >&2 ||
    fail "cannot download the libraries of the images; the sources of apt must have arm64 packages, as Debian's do"
  for package in "$dir"/archives/*.deb; do
    dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C "$dir/root"
  done
}

case ${1:-} in
  cargo) run_cargo "${@:2}" ;;
  binary) echo "$root/target/arm64/$target/release/weir" ;;
  run) exec "${emulator[@]}" "${@:2}" ;;
  unpack) unpack "${@:2}" ;;
  *) sed -n '2,7p' "$0" >&2; exit 2 ;;
esac
