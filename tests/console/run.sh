#!/usr/bin/env bash
# Tests the console in Chromium. Installs what the command needs.
#
#   run.sh install                     only installs
#   run.sh have                        exits with 0 if everything is installed
#   run.sh test [NAME [PATTERN]]       runs all files, or the matching tests of NAME.test.js
#   run.sh node SCRIPT [ARG...]        runs a script that uses support/
#   run.sh lint                        lints all JavaScript of the console and type-checks what the binary serves
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
here=$root/tests/console
packages=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/console
export NODE_PATH=$packages/node_modules PATH=$packages/node_modules/.bin:$PATH:/usr/sbin

# install_programs NAME...: each program is in the Debian package of the same name.
install_programs() {
  local missing=() sudo=() name
  for name; do command -v "$name" > /dev/null || missing+=("$name"); done
  [ "${#missing[@]}" != 0 ] || return 0
  command -v apt-get > /dev/null || { echo "console: please install ${missing[*]}" >&2; exit 1; }
  [ "$(id -u)" = 0 ] || sudo=(sudo)
  echo "console: installing ${missing[*]}" >&2
  "${sudo[@]}" apt-get update -qq
  "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -yqq --no-install-recommends \
    "${missing[@]}" fonts-liberation >&2
}

has_packages() { cmp -s "$here/package.json" "$packages/.done"; }

install_packages() {
  ! has_packages || return 0
  install_programs npm
  mkdir -p "$packages"
  cp "$here/package.json" "$packages/"
  (cd "$packages" && npm install --no-package-lock --ignore-scripts --silent --no-fund --no-audit >&2)
  cp "$packages/package.json" "$packages/.done"
}

install_all() {
  install_programs chromium-headless-shell nginx kcat openssl curl
  install_packages
}

case ${1:-} in
  install) install_all ;;
  have) has_packages && command -v chromium-headless-shell > /dev/null && command -v nginx > /dev/null ;;
  test)
    install_all
    [ -n "${WEIR_BINARY:-}" ] || make -C "$root" quick >&2
    files=("$here"/*.test.js)
    [ -z "${2:-}" ] || files=("$here/$2.test.js")
    exec node --test --test-concurrency=1 --test-reporter=spec ${3:+"--test-name-pattern=$3"} "${files[@]}"
    ;;
  node)
    install_all
    exec "$@"
    ;;
  lint)
    install_packages
    cd "$root"
    eslint --config tests/console/eslint.config.js --max-warnings 0 tests/console services/console
    tsc --noEmit --strict --allowJs --checkJs --skipLibCheck --target es2022 --moduleDetection force \
      services/console/assets/*.js
    ;;
  *) sed -n '2,8s/^# \?//p' "$0" >&2 && exit 2 ;;
esac
