# shellcheck shell=sh
# Defines `run PROGRAM ARGUMENT...` for the programs of PostgreSQL, whose directory is $0.
# PostgreSQL does not run as root. The other user gets a copy of programs that are in root's cache.
as='' programs=$0
if [ "$(id -u)" = 0 ]; then chown 65534 .; as='setpriv --reuid 65534 --regid 65534 --clear-groups'; fi
if ! $as test -x "$programs/initdb"; then
  [ -e usr ] || cp -R "${0%/lib/postgresql/*}" usr
  programs=$PWD/usr/lib/postgresql/${0##*/lib/postgresql/}
fi
run() { name=$1; shift; LD_LIBRARY_PATH=$programs/../lib $as "$programs/$name" "$@"; }
