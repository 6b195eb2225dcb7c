#!/usr/bin/env bash
# The chart without a cluster: linted and held against the schemas of two releases of Kubernetes for each file of helm/ci, and its unit tests.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../../helm"
home=$(../tests/k8s/tools.sh home)
render() { "$home/bin/helm" template weir . --kube-version "$@"; }

for values in ci/*.yaml; do
  "$home/bin/helm" lint --strict --quiet . -f "$values"
  for schemas in "$home"/schemas/v*-strict; do
    version=$(basename "$schemas" -strict)
    render "$version" -f "$values" | "$home/bin/kubeconform" -strict \
      -schema-location "$schemas/{{ .ResourceKind }}{{ .KindSuffix }}.json" \
      -schema-location "$home/schemas/crd/{{ .ResourceKind }}_{{ .ResourceAPIVersion }}.json"
  done
done

# More brokers restart none, and another setting restarts them.
settings() { render 1.34.0 --show-only templates/nodes.yaml --set external.type=NodePort "$@"; }
[ "$(settings)" = "$(settings --set broker.replicas=9)" ] || { echo "the pods depend on how many there are"; exit 1; }
[ "$(settings)" != "$(settings --set 'settings.log\.retention\.hours=1')" ] || { echo "a setting does not reach the pods"; exit 1; }

"$home/bin/untt" .
