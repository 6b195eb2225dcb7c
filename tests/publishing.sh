#!/usr/bin/env bash
# Checks the release workflow with actionlint, and publishes packages to a real registry on loopback. A stub stands in for gh.
# WEIR_BINARY selects the binary.
set -euo pipefail
cd "$(dirname "$0")/.."
fail() { echo "publishing: $*" >&2; exit 1; }

tools=$(tests/k8s/tools.sh home)/bin
[ -x "$tools/actionlint" ] || PATH=$(tests/go.sh):$PATH GOBIN=$tools go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12
"$tools/actionlint" .github/workflows/release.yml

work=$(mktemp -d)
trap 'kill "${registry:-}" 2> /dev/null || true; rm -rf "$work"' EXIT
# Installing Debian's package would start a server.
(cd "$work" && apt-get download -qq docker-registry 2> /dev/null && dpkg-deb -x docker-registry_*.deb registry)
tools/package/package.sh "$work/packages" > /dev/null
version=$("${WEIR_BINARY:-target/release/weir}" --version | cut -d' ' -f2)

port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj /CN=registry -addext subjectAltName=IP:127.0.0.1 \
  -keyout "$work/key.pem" -out "$work/certificate.pem" 2> /dev/null
cat > "$work/registry.yml" << END
version: 0.1
storage: {filesystem: {rootdirectory: $work/data}}
http: {addr: "127.0.0.1:$port", tls: {certificate: $work/certificate.pem, key: $work/key.pem}}
END
timeout 600 "$work/registry/usr/bin/docker-registry" serve "$work/registry.yml" > "$work/registry.log" 2>&1 &
registry=$!
curl -fsS --noproxy '*' --cacert "$work/certificate.pem" --retry 10 --retry-connrefused "https://127.0.0.1:$port/v2/" > /dev/null 2>&1

mkdir "$work/bin"
printf '#!/bin/sh\nprintf "%%s\\n" "$@" > %s/release\n' "$work" > "$work/bin/gh"
chmod +x "$work/bin/gh"
export PATH=$work/bin:$tools:$PATH SSL_CERT_FILE=$work/certificate.pem
export GH_REPO=Owner/Streams GH_TOKEN=dummy REGISTRY=127.0.0.1:$port REGISTRY_USER=dummy

! TAG=v0.0.1 tools/package/publish.sh "$work/packages" 2> /dev/null || fail "a tag of another version was published"
[ ! -e "$work/release" ] || fail "a tag of another version has a release"
TAG=v$version tools/package/publish.sh "$work/packages" > /dev/null

for file in "$work"/packages/*; do grep -qxF "${file##*/}" "$work/release" || fail "the release lacks ${file##*/}"; done
for image in "owner/streams:$version" "owner/streams/testcontainers-$version:8.0.0"; do
  grep -q WEIR_CONTAINER <(skopeo inspect --config "docker://$REGISTRY/$image") || fail "the registry lacks $image"
done
grep -qx "version: $version" <(helm show chart "oci://$REGISTRY/owner/streams/charts/weir" --version "$version") ||
  fail "the registry lacks the chart"
echo "publishing: the workflow is valid, and the registry has the images and the chart"
