#!/usr/bin/env bash
# What people install: a tarball, a Debian package, a wheel, the Helm chart and two container images, made of target/release/weir.
#
#   tools/package/package.sh [OUT]      writes them into OUT, target/package by default
#
# WEIR_BINARY names another binary, which may be cross-compiled for arm64.
# Neither root nor a container daemon is needed. The same binary gives the same files, byte for byte.
set -euo pipefail
cd "$(dirname "$0")"
root=$(cd ../.. && pwd)
binary=${WEIR_BINARY:-$root/target/release/weir}
out=$(realpath -m "${1:-$root/target/package}")

machine=$(uname -m)
debian_arch=$(dpkg --print-architecture 2>/dev/null || uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct 2>/dev/null || echo 0)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$out"

# The images take their programs and libraries from the root directory $system.
system='' strip=strip emulator=()
if [[ $machine != aarch64 && $(readelf -h "$binary") == *AArch64* ]]; then
  machine=aarch64 debian_arch=arm64 system=$work/arm64/root strip=aarch64-linux-gnu-strip
  ./arm64.sh unpack "$work/arm64" libstdc++6 bash coreutils grep hostname sed
  emulator=(env "QEMU_LD_PREFIX=$system" ./arm64.sh run)
fi

version=$("${emulator[@]}" "$binary" --version | cut -d' ' -f2)
# A tilde sorts 0.2.0~dev before 0.2.0. After a dash, dpkg would read "dev" as a later revision.
debian_version=$(tr - '~' <<< "$version")

# pack DIR [NAME]: a tar of what is in it, or of one thing there, that says nothing of this machine.
pack() {
  tar -C "$1" --sort=name --format=posix --pax-option=delete=atime,delete=ctime --mtime="@$SOURCE_DATE_EPOCH" \
    --owner=0 --group=0 --numeric-owner -c "${2:-.}"
}

install_binary() { install -D --strip --strip-program="$strip" "$@"; }

# The files of an installation below a directory: what the tarball and the Debian package have in common.
installation() {
  local to=$1 prefix=$2 shell
  install_binary "$binary" "$to$prefix/bin/weir"
  install -D -m 644 weir.service "$to$prefix/lib/systemd/system/weir.service"
  install -D -m 644 "$root/LICENSE" "$to$prefix/share/doc/weir/copyright"
  for shell in bash:bash-completion/completions/weir zsh:zsh/vendor-completions/_weir fish:fish/vendor_completions.d/weir.fish; do
    mkdir -p "$(dirname "$to$prefix/share/${shell#*:}")"
    "${emulator[@]}" "$binary" completions "${shell%%:*}" > "$to$prefix/share/${shell#*:}"
  done
}

tarball() {
  local name=weir-$version-linux-$debian_arch
  installation "$work/tar/$name" ""
  install -D -m 644 server.properties "$work/tar/$name/etc/weir/server.properties"
  pack "$work/tar" "$name" | gzip -n > "$out/$name.tar.gz"
  echo "$out/$name.tar.gz"
}

# The oldest C library that has all that the binary asks for.
libc_version() { readelf --version-info "$binary" | grep -oE 'GLIBC_[0-9.]+' | cut -d_ -f2 | sort -uV | tail -n 1; }

# The release of GCC whose C++ library the binary needs, and the first manylinux policy that guarantees this library.
case $(readelf --version-info "$binary") in
  *GLIBCXX_3.4.3[4-9]*) gcc_version=15 manylinux=2.42 ;;
  *GLIBCXX_3.4.33* | *CXXABI_1.3.15*) gcc_version=14 manylinux=2.39 ;;
  *GLIBCXX_3.4.32*) gcc_version=13.2 manylinux=2.39 ;;
  *GLIBCXX_3.4.31* | *CXXABI_1.3.14*) gcc_version=13 manylinux=2.39 ;;
  *GLIBCXX_3.4.30*) gcc_version=12 manylinux=2.35 ;;
  *GLIBCXX_3.4.29* | *CXXABI_1.3.13*) gcc_version=11 manylinux=2.34 ;;
  *) gcc_version=10 manylinux=2.31 ;;
esac

debian() {
  local to=$work/deb file=$out/weir_${debian_version}_$debian_arch.deb
  installation "$to" /usr
  install -D -m 644 server.properties "$to/etc/weir/server.properties"
  install -D -m 755 postinst "$to/DEBIAN/postinst"
  install -D -m 755 prerm "$to/DEBIAN/prerm"
  echo /etc/weir/server.properties > "$to/DEBIAN/conffiles"
  sed "s/@VERSION@/$debian_version/; s/@ARCHITECTURE@/$debian_arch/; s/@LIBC@/$(libc_version)/; s/@GCC@/$gcc_version/
    s/@KIB@/$(du -sk --exclude=DEBIAN "$to" | cut -f1)/" control > "$to/DEBIAN/control"
  dpkg-deb --root-owner-group -Zxz -z3 --build "$to" "$file" > /dev/null
  echo "$file"
}

# As `helm package` makes it.
chart() {
  local to=$work/chart/weir file=$out/weir-$version-chart.tgz
  mkdir -p "$to"
  cp -r "$root"/helm/{Chart.yaml,README.md,SERVICES.md,values.yaml,values.schema.json,files,templates} "$to"
  pack "$work/chart" weir | gzip -n > "$file"
  echo "$file"
}

wheel() {
  local policy
  policy=$({ libc_version; echo "$manylinux"; } | sort -V | tail -n 1)
  install_binary "$binary" "$work/wheel/weir"
  python3 wheel/build.py "$work/wheel/weir" "$version" "manylinux_${policy/./_}_$machine" "$out"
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

# add_libraries LAYER PROGRAM: puts them beside the C library. An image has no ld.so.cache, so its loader would not find a
# library in another directory, such as that of a newer compiler.
add_libraries() {
  local library list libc loader
  if [ -z "$system" ]; then list=$(ldd "$2"); else list=$("${emulator[@]}" -E LD_TRACE_LOADED_OBJECTS=1 "$2"); fi
  [[ $list != *'not found'* ]] || { echo "package: a library of $2 is missing: $list" >&2; exit 1; }
  libc=$(awk '$1 == "libc.so.6" { print $3 }' <<< "$list")
  loader=$(awk '$1 ~ /^\// { print $1 }' <<< "$list")
  install -D "$system$loader" "$1$loader"
  for library in $(awk '$2 == "=>" { print $3 }' <<< "$list"); do
    install_binary "$system$library" "$1${libc%/*}/${library##*/}"
  done
}

# pack_layer NAME PATH...: compresses the directory NAME. The image's user owns each PATH, which is in the directory NAME-owned.
pack_layer() {
  pack "$work/$1" > "$work/$1.tar"
  tar -C "$work/$1-owned" --sort=name --format=posix --pax-option=delete=atime,delete=ctime --mtime="@$SOURCE_DATE_EPOCH" \
    --owner=65532 --group=65532 --numeric-owner -rf "$work/$1.tar" "${@:2}"
  gzip -nk "$work/$1.tar"
}

# write_archive DIR NAME TAG FILE KIND: packs the blobs of DIR, and gives the name to $work/KIND.json, a manifest or an index.
write_archive() {
  printf '{"schemaVersion":2,"manifests":[{"mediaType":"application/vnd.oci.image.%s.v1+json",%s,
"annotations":{"org.opencontainers.image.ref.name":"%s","io.containerd.image.name":"localhost/%s:%s"}}]}' \
    "$5" "$(blob "$1" "$work/$5.json")" "$3" "$2" "$3" > "$1/index.json"
  echo '{"imageLayoutVersion":"1.0.0"}' > "$1/oci-layout"
  pack "$1" > "$out/$4"
  echo "$out/$4"
}

# write_index NAME TAG FILE: joins the images of both architectures, if both are of this commit.
write_index() {
  local oci=$work/index-$1 arch file manifests=''
  rm -f "$out/${3/ARCH/multiarch}"
  [[ -e $out/${3/ARCH/amd64} && -e $out/${3/ARCH/arm64} ]] || return 0
  mkdir "$oci"
  for arch in amd64 arm64; do
    file=$out/${3/ARCH/$arch}
    tar -xf "$file" -C "$oci"
    if [ "$(stat -c %Y "$oci/index.json")" != "$SOURCE_DATE_EPOCH" ]; then
      echo "package: no image index, because $file is of another commit; run 'make package ARCH=$arch'" >&2
      return
    fi
    manifests+=",{$(grep -oE '"mediaType".*"size":[0-9]+' "$oci/index.json"),\"platform\":{\"architecture\":\"$arch\",\"os\":\"linux\"}}"
  done
  printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.index.v1+json","manifests":[%s]}' "${manifests#,}" > "$work/index.json"
  write_archive "$oci" "$1" "$2" "${3/ARCH/multiarch}" index
}

# write_image NAME TAG FILE CONFIG LAYER...: the architecture replaces ARCH in FILE.
# CONFIG has the JSON fields in which the images differ.
write_image() {
  local oci=$work/oci-$1 name ids='' layers='' config
  for name in "${@:5}"; do
    ids+=,\"sha256:$(digest "$work/$name.tar")\"
    layers+=",{\"mediaType\":\"application/vnd.oci.image.layer.v1.tar+gzip\",$(blob "$oci" "$work/$name.tar.gz")}"
  done
  printf '{"architecture":"%s","os":"linux","config":{"User":"65532:65532",%s,"StopSignal":"SIGTERM"},
"rootfs":{"type":"layers","diff_ids":[%s]}}' "$debian_arch" "$4" "${ids#,}" > "$work/config.json"
  config=$(blob "$oci" "$work/config.json")
  printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json",
"config":{"mediaType":"application/vnd.oci.image.config.v1+json",%s},"layers":[%s]}' "$config" "${layers#,}" > "$work/manifest.json"
  write_archive "$oci" "$1" "$2" "${3/ARCH/$debian_arch}" manifest
  write_index "$1" "$2" "$3"
}

VARIABLES='"PATH=/usr/bin","WEIR_LOG_DIRS=/var/lib/weir","WEIR_CONTAINER=true"'

# Published ports reach a container at its own address, so the image listens there; it sends clients to localhost, as Kafka's image does.
# An image that holds the command and the libraries that it is linked with, and nothing else: no shell, no package manager.
image() {
  local layer=$work/layer
  install_binary "$binary" "$layer/usr/bin/weir"
  add_libraries "$layer" "$binary"
  mkdir -p -m 1777 "$layer/tmp"
  mkdir -p "$layer/etc"
  echo 'weir:x:65532:65532::/var/lib/weir:/usr/sbin/nologin' > "$layer/etc/passwd"
  echo 'weir:x:65532:' > "$layer/etc/group"
  echo 'hosts: files dns' > "$layer/etc/nsswitch.conf"
  # Object stores use TLS. Only Mozilla's authorities are included, without any that this machine has added.
  mkdir -p "$layer/etc/ssl/certs"
  cat /usr/share/ca-certificates/mozilla/*.crt > "$layer/etc/ssl/certs/ca-certificates.crt" ||
    { echo "the image needs root certificates: install the package ca-certificates" >&2; exit 1; }
  # A new volume gets the owner of its mount point. Compose files for Kafka's images have the other paths.
  mkdir -p "$layer-owned"/{var/lib/weir,var/lib/kafka/data,bitnami/kafka}
  pack_layer layer ./var/lib/weir ./var/lib/kafka ./bitnami
  write_image weir "$version" "weir-$version-ARCH.oci.tar" '"Entrypoint":["/usr/bin/weir"],"Cmd":["server"],
"Env":['"$VARIABLES"'],"WorkingDir":"/","ExposedPorts":{"9092/tcp":{},"9644/tcp":{}},"Volumes":{"/var/lib/weir":{}}' layer
}

# Adds what the Kafka modules of Testcontainers run. Some set only the command, so the image has no entry point. They
# compare the tag with Confluent's versions.
testcontainers_image() {
  local layer=$work/scripts name
  for name in bash cat cut grep hostname sed sleep; do
    install -D "$(PATH=${system:+$system/usr/bin:}$PATH type -P "$name")" "$layer/usr/bin/$name"
    add_libraries "$layer" "$layer/usr/bin/$name"
  done
  for name in /usr/share/doc/{bash,coreutils,grep,hostname,sed}/copyright /usr/share/common-licenses/GPL-{2,3}; do
    [ ! -e "$system$name" ] || install -D -m 644 "$system$name" "$layer$name"
  done
  install -t "$layer/usr/bin" testcontainers/usr/bin/*
  install -D -t "$layer-owned/etc/confluent/docker" testcontainers/etc/confluent/docker/*
  install -d "$layer"/{etc/kafka/docker,etc/kafka/secrets,usr/sbin}
  ln -s usr/bin "$layer/bin"
  # Dash would drop variables whose name has a dash, such as those of SCRAM-SHA-512.
  ln -s bash "$layer/usr/bin/sh"
  ln -s ../../confluent/docker/run "$layer/etc/kafka/docker/run"
  pack_layer scripts ./etc/confluent
  write_image weir-testcontainers 8.0.0 "testcontainers-weir-$version-ARCH.tar" \
    '"Cmd":["/etc/kafka/docker/run"],"WorkingDir":"/tmp","ExposedPorts":{"9092/tcp":{}},
"Env":['"$VARIABLES"',"XDG_CONFIG_HOME=/tmp/.config"]' layer scripts
}

tarball
chart
if command -v dpkg-deb > /dev/null; then debian; else echo "package: no dpkg-deb here, so no Debian package" >&2; fi
if command -v python3 > /dev/null; then wheel; else echo "package: no python3 here, so no wheel" >&2; fi
image
testcontainers_image
