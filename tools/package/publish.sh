#!/usr/bin/env bash
# Publishes the files of `make package` as a GitHub release, and pushes the images and the chart to a registry.
#
#   TAG=v0.4.0 GH_REPO=OWNER/NAME GH_TOKEN=... [REGISTRY=HOST REGISTRY_USER=...] tools/package/publish.sh [DIRECTORY]
#
# The token is also the password for the registry. Without REGISTRY, the images and the chart are only files of the release.
set -euo pipefail
fail() { echo "publish: $*" >&2; exit 1; }

: "${TAG:?set it to the tag of the release}" "${GH_REPO:?set it to OWNER/NAME}" "${GH_TOKEN:?set it to a token of GitHub}"
cd "${1:-$(dirname "$0")/../../target/package}"
version=${TAG#v}
chart=weir-$version-chart.tgz
[ -e "$chart" ] || fail "there are no packages of version $version; the tag must match the version in Cargo.toml"
grep -qx "version: $version" <(tar -xzOf "$chart" weir/Chart.yaml) || fail "helm/Chart.yaml must have the version $version"

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
export REGISTRY_AUTH_FILE=$work/skopeo.json HELM_REGISTRY_CONFIG=$work/helm.json

# push_image FILE NAME: prefers the archive with both architectures, whose name has multiarch in place of ARCH.
push_image() {
  local arch
  for arch in multiarch amd64 arm64; do
    [ -e "${1/ARCH/$arch}" ] || continue
    skopeo copy --quiet --all "oci-archive:${1/ARCH/$arch}" "docker://$2"
    return
  done
  fail "the image $1 is missing"
}

if [ -n "${REGISTRY:-}" ]; then
  # Registries accept only lower case.
  name=$REGISTRY/${GH_REPO,,}
  skopeo login --username "${REGISTRY_USER:?set it to the user of the token}" --password-stdin "$REGISTRY" <<< "$GH_TOKEN"
  helm registry login --username "$REGISTRY_USER" --password-stdin "$REGISTRY" <<< "$GH_TOKEN"
  push_image "weir-$version-ARCH.oci.tar" "$name:$version"
  # Testcontainers compares the tag with Confluent's versions, so Weir's version is in the name.
  push_image "testcontainers-weir-$version-ARCH.tar" "$name/testcontainers-$version:8.0.0"
  helm push "$chart" "oci://$name/charts"
fi

# The release comes last, because a second attempt cannot create it again. A Debian version has a tilde for a dash.
files=()
for file in *; do
  [[ ${file//\~/-} != *[-_]"$version"[-_]* ]] || files+=("$file")
done
sha256sum -- "${files[@]}" > "$work/SHA256SUMS"
gh release create "$TAG" --verify-tag --title "Weir $version" --generate-notes "${files[@]}" "$work/SHA256SUMS"
