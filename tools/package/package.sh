#!/usr/bin/env bash
# What people install: a tarball, a Debian package, the Helm chart and a container image, made of target/release/weir.
#
#   tools/package/package.sh [OUT]      writes them into OUT, target/package by default
#
# Neither root nor a container daemon is needed. The same binary gives the same files, byte for byte.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd ../.. && pwd)
binary=${WEIR_BINARY:-$root/target/release/weir}
out=$(realpath -m "${1:-$root/target/package}")

version=$("$binary" --version | cut -d' ' -f2)
# A tilde sorts 0.2.0~dev before 0.2.0. After a dash, dpkg would read "dev" as a later revision.
debian_version=$(tr - '~' <<< "$version")
debian_arch=$(dpkg --print-architecture 2>/dev/null || uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || echo 0)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"

# pack DIR [NAME]: a tar of what is in it, or of one thing there, that says nothing of this machine.
pack() {
  tar -C "$1" --sort=name --format=posix --pax-option=delete=atime,delete=ctime --mtime="@$SOURCE_DATE_EPOCH" \
    --owner=0 --group=0 --numeric-owner -c "${2:-.}"
}

# The files of an installation below a directory: what the tarball and the Debian package have in common.
installation() {
  local to=$1 prefix=$2 shell
  install -D --strip "$binary" "$to$prefix/bin/weir"
  install -D -m 644 weir.service "$to$prefix/lib/systemd/system/weir.service"
  install -D -m 644 "$root/LICENSE" "$to$prefix/share/doc/weir/copyright"
  for shell in bash:bash-completion/completions/weir zsh:zsh/vendor-completions/_weir fish:fish/vendor_completions.d/weir.fish; do
    mkdir -p "$(dirname "$to$prefix/share/${shell#*:}")"
    "$binary" completions "${shell%%:*}" > "$to$prefix/share/${shell#*:}"
  done
}

tarball() {
  local name=weir-$version-linux-$debian_arch
  installation "$work/tar/$name" ""
  install -D -m 644 server.properties "$work/tar/$name/etc/weir/server.properties"
  pack "$work/tar" | gzip -n > "$out/$name.tar.gz"
  echo "$out/$name.tar.gz"
}

# The oldest C library that has all that the binary asks for.
libc_version() { objdump -T "$binary" | grep -oE 'GLIBC_[0-9.]+' | cut -d_ -f2 | sort -uV | tail -n 1; }

debian() {
  local to=$work/deb file=$out/weir_${debian_version}_$debian_arch.deb
  installation "$to" /usr
  install -D -m 644 server.properties "$to/etc/weir/server.properties"
  install -D -m 755 postinst "$to/DEBIAN/postinst"
  install -D -m 755 prerm "$to/DEBIAN/prerm"
  echo /etc/weir/server.properties > "$to/DEBIAN/conffiles"
  sed "s/@VERSION@/$debian_version/; s/@ARCHITECTURE@/$debian_arch/; s/@LIBC@/$(libc_version)/
    s/@KIB@/$(du -sk --exclude=DEBIAN "$to" | cut -f1)/" control > "$to/DEBIAN/control"
  dpkg-deb --root-owner-group -Zxz -z3 --build "$to" "$file" > /dev/null
  echo "$file"
}

# As `helm package` makes it.
chart() {
  local to=$work/chart/weir file=$out/weir-$version-chart.tgz
  mkdir -p "$to"
  cp -r "$root"/helm/{Chart.yaml,README.md,values.yaml,values.schema.json,files,templates} "$to"
  pack "$work/chart" weir | gzip -n > "$file"
  echo "$file"
}

digest() { sha256sum "$1" | cut -d' ' -f1; }

# blob DIR FILE: puts a file where an image keeps it, and prints what names it.
blob() {
  local hash
  hash=$(digest "$2")
  mkdir -p "$1/blobs/sha256"
  cp "$2" "$1/blobs/sha256/$hash"
  printf '"digest":"sha256:%s","size":%d' "$hash" "$(stat -c %s "$2")"
}

# Published ports reach a container at its own address, so the image listens there; it sends clients to localhost, as Kafka's image does.
# An image that holds the command and the libraries that it is linked with, and nothing else: no shell, no package manager.
image() {
  local layer=$work/layer oci=$work/oci file=$out/weir-$version-$debian_arch.oci.tar library config manifest
  install -D --strip "$binary" "$layer/usr/bin/weir"
  for library in $(ldd "$binary" | grep -oE '/[^ ]+'); do install -D "$library" "$layer$library"; done
  mkdir -p -m 1777 "$layer/tmp"
  mkdir -p "$layer/etc"
  echo 'weir:x:65532:65532::/var/lib/weir:/usr/sbin/nologin' > "$layer/etc/passwd"
  echo 'weir:x:65532:' > "$layer/etc/group"
  echo 'hosts: files dns' > "$layer/etc/nsswitch.conf"
  # Object stores use TLS. Only Mozilla's authorities are included, without any that this machine has added.
  mkdir -p "$layer/etc/ssl/certs"
  cat /usr/share/ca-certificates/mozilla/*.crt > "$layer/etc/ssl/certs/ca-certificates.crt" ||
    { echo "the image needs root certificates: install the package ca-certificates" >&2; exit 1; }
  pack "$layer" > "$work/layer.tar"
  # A volume that is mounted here gets its owner.
  mkdir -p "$work/data/var/lib/weir"
  tar -C "$work/data" --format=posix --pax-option=delete=atime,delete=ctime --mtime="@$SOURCE_DATE_EPOCH" \
    --owner=65532 --group=65532 --numeric-owner -rf "$work/layer.tar" ./var/lib/weir
  gzip -n < "$work/layer.tar" > "$work/layer.tar.gz"

  printf '{"architecture":"%s","os":"linux","config":{"User":"65532:65532","Entrypoint":["/usr/bin/weir"],"Cmd":["server"],"WorkingDir":"/",
"Env":["PATH=/usr/bin","WEIR_LOG_DIRS=/var/lib/weir","WEIR_CONTAINER=true"],"ExposedPorts":{"9092/tcp":{},"9644/tcp":{}},"Volumes":{"/var/lib/weir":{}},"StopSignal":"SIGTERM"},
"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' "$debian_arch" "$(digest "$work/layer.tar")" > "$work/config.json"
  config=$(blob "$oci" "$work/config.json")
  printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json",
"config":{"mediaType":"application/vnd.oci.image.config.v1+json",%s},
"layers":[{"mediaType":"application/vnd.oci.image.layer.v1.tar+gzip",%s}]}' "$config" "$(blob "$oci" "$work/layer.tar.gz")" > "$work/manifest.json"
  manifest=$(blob "$oci" "$work/manifest.json")
  printf '{"schemaVersion":2,"manifests":[{"mediaType":"application/vnd.oci.image.manifest.v1+json",%s,
"annotations":{"org.opencontainers.image.ref.name":"%s","io.containerd.image.name":"localhost/weir:%s"}}]}' "$manifest" "$version" "$version" > "$oci/index.json"
  echo '{"imageLayoutVersion":"1.0.0"}' > "$oci/oci-layout"
  pack "$oci" > "$file"
  echo "$file"
}

tarball
chart
if command -v dpkg-deb > /dev/null; then debian; else echo "package: no dpkg-deb here, so no Debian package" >&2; fi
image
