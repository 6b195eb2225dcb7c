#!/usr/bin/env bash
# Prints the directory with PostgreSQL's programs. The package is unpacked, because installing it would start a server.
set -euo pipefail

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

for initdb in /usr/lib/postgresql/*/bin/initdb "$(type -P initdb)"; do
  if [ -x "$initdb" ]; then
    dirname "$initdb"
    exit
  fi
done

command -v apt-get > /dev/null || { echo "software: please install PostgreSQL" >&2; exit 1; }
download() {
  local package
  package=$(apt-cache depends postgresql | grep -o -m 1 'postgresql-[0-9][0-9]*') && apt-get download -qq "$package" "${package/-/-client-}" libpq5
}
download >&2 2> /dev/null || { as_root apt-get update -qq && download; } >&2
for package in ./*.deb; do dpkg-deb --extract "$package" .; done
rm ./*.deb
# The tests put this directory on the library path.
mv usr/lib/*/libpq.so* usr/lib/postgresql/*/lib/
programs=$(echo "$PWD"/usr/lib/postgresql/*/bin)

if LD_LIBRARY_PATH=$programs/../lib ldd "$programs/postgres" "$programs/initdb" | grep 'not found' >&2; then
  mapfile -t libraries < <(apt-cache depends --important "postgresql-$(basename "${programs%/bin}")" libpq5 \
    | sed -n 's/^ *Depends: \(lib.*\)/\1/p' | grep -v -e llvm -e libpq)
  as_root env DEBIAN_FRONTEND=noninteractive apt-get install -yqq --no-install-recommends "${libraries[@]}" >&2
fi
echo "$programs"
