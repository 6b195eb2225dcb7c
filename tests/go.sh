#!/usr/bin/env bash
# A Go that is new enough for the client of tests/clients/go and the tools of tests/k8s: prints the directory of its `go`.
#
# Debian's may be years old. A newer one comes from Go's module proxy, which serves toolchains as modules, once per machine into the cache.
set -euo pipefail

WANTED=1.27.0
cache=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/go-$WANTED

is_new_enough() {
  local found
  found=$("$1" env GOVERSION 2> /dev/null | grep -oE '[0-9]+\.[0-9]+(\.[0-9]+)?' | head -n 1) || return 1
  [ "$(printf '%s\n' "$WANTED" "$found" | sort -V | head -n 1)" = "$WANTED" ]
}

if own=$(command -v go) && is_new_enough "$own"; then
  dirname "$own"
  exit
fi
if [ ! -x "$cache/bin/go" ]; then
  echo "go: fetching Go $WANTED into $cache" >&2
  case $(uname -m) in x86_64) arch=amd64 ;; aarch64) arch=arm64 ;; *) arch=$(uname -m) ;; esac
  proxy=${GOPROXY:-https://proxy.golang.org}
  module=golang.org/toolchain@v0.0.1-go$WANTED.linux-$arch
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  curl -sSfL -o "$work/go.zip" "${proxy%%,*}/${module/@/\/@v/}.zip"
  python3 -m zipfile -e "$work/go.zip" "$work"
  # An archive of modules keeps no permissions.
  chmod -R u+w "$work/$module"
  chmod +x "$work/$module"/bin/* "$work/$module"/pkg/tool/*/*
  mkdir -p "$(dirname "$cache")"
  rm -rf "$cache"
  mv "$work/$module" "$cache"
fi
echo "$cache/bin"
