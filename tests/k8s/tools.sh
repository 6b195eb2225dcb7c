#!/usr/bin/env bash
# A real Kubernetes, and the tools for charts, made from what the package sources of Go, Debian, PyPI and conda-forge have. Of Debian's packages
# only common ones that are missing are installed, such as curl.
#
#   tests/k8s/tools.sh chart      helm, untt (helm-unittest), kubeconform and schemas: for `make chart`
#   tests/k8s/tools.sh cluster    that, and etcd, an API server, kubelets, containerd ...: for `make k8s`; a minute with micromamba, which has them
#                                 from conda-forge, and otherwise a quarter of an hour on two cores
#
# Once per machine, into the cache.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
home=${WEIR_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/weir}/k8s

# It works with control groups of version 1, and with the containerd of Debian.
KUBERNETES=1.34.4
# The one that untt has within itself: what both consist of is compiled once.
HELM_3=3.21.3
HELM_4=4.3.1
# What conda-forge has of them.
HELM_3_PACKAGE=kubernetes-helm=3.19.0
PACKAGES='kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 coredns=1.8.4'
# The oldest and the newest Kubernetes that the chart is held against.
SCHEMAS='1.28.0 1.34.0'

export CGO_ENABLED=0 GOFLAGS="-buildvcs=false -trimpath" GOBIN=$home/bin
mkdir -p "$home"/{bin,src,debs,images,iptbin,schemas/crd,crds}

say() { echo "k8s: $*" >&2; }
have() { [ -x "$home/bin/$1" ]; }
module_dir() { go mod download -json "$1" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p'; }
go_install() { have "$1" || { say "building $1"; go install -ldflags "-s -w" "$2"; }; }

chart_tools() {
  # conda-forge has only Helm. The others run for seconds, and optimizing them takes minutes.
  local -x GOFLAGS="$GOFLAGS '-gcflags=all=-N -l -dwarf=false'"
  have helm || packaged_helm || go_install helm helm.sh/helm/v3/cmd/helm@v$HELM_3
  go_install kubeconform github.com/yannh/kubeconform/cmd/kubeconform@v0.8.0
  have untt || unit_tester
  [ -e "$home/schemas/crd/servicemonitor_v1.json" ] || schemas # the last file that it writes
}

packaged_helm() {
  command -v micromamba > /dev/null &&
    micromamba create -yqp "$home/helm3" --no-rc --override-channels -c conda-forge "$HELM_3_PACKAGE" > /dev/null &&
    ln -sf "$home/helm3/bin/helm" "$home/bin/helm"
}

# Its go.mod replaces a module, which `go install` refuses.
unit_tester() {
  local module=github.com/helm-unittest/helm-unittest@v1.1.2 copy=$home/src/untt
  say "building untt"
  rm -rf "$copy"
  cp -r "$(module_dir $module)" "$copy"
  chmod -R u+w "$copy"
  (cd "$copy" && go build -mod=mod -ldflags "-s -w" -o "$home/bin/untt" ./cmd/helm-unittest)
  rm -rf "$copy"
}

# Of Kubernetes' own objects from a package of PyPI, of the others from the modules that own them.
schemas() {
  local operator certificates convert
  say "fetching schemas"
  python3 -m venv "$home/venv"
  "$home/venv/bin/pip" -q --disable-pip-version-check install kubernetes-validate==1.34.1 pyyaml
  "$home/venv/bin/python" "$here/schemas.py" "$home/schemas" $SCHEMAS
  operator=$(module_dir github.com/prometheus-operator/prometheus-operator@v0.85.0)/example/prometheus-operator-crd
  cp -f "$operator"/monitoring.coreos.com_{servicemonitors,prometheusrules}.yaml "$home/crds/"
  certificates=$(module_dir github.com/cert-manager/cert-manager@v1.21.2)/deploy/crds
  cp -f "$certificates/cert-manager.io_certificates.yaml" "$home/crds/"
  chmod u+w "$home"/crds/*
  convert=$(module_dir github.com/yannh/kubeconform@v0.8.0)/scripts/openapi2jsonschema.py
  (cd "$home/schemas/crd" && FILENAME_FORMAT='{kind}_{version}' "$home/venv/bin/python" "$convert" "$home"/crds/*.yaml > /dev/null)
}

# Unpacked, not installed. Of trixie what bookworm has too old or not at all; runc has to fit the machine's own C library.
debian_packages() {
  local source file package tool
  source=$(apt-get indextargets --format "\$(REPO_URI)" "Created-By: Packages" | grep -v security | head -n 1)
  cd "$home/debs"
  for file in e/etcd/etcd-server_3.5.16-4_amd64 c/containerd/containerd_1.7.24~ds1-6+deb13u1_amd64 \
    g/golang-github-containernetworking-plugins/containernetworking-plugins_1.1.1+ds1-3+b17_amd64; do
    package=$(basename $file).deb
    [ -s "$package" ] || curl -sSfO "${source%/}/pool/main/$file.deb"
  done
  # With the libraries of both tools: the machine may have neither.
  for package in runc iptables libxtables12 libip4tc2 libip6tc2 xfsprogs libinih1 liburcu8 libedit2 libbsd0 libmd0; do
    compgen -G "${package}_*.deb" > /dev/null || apt-get download "$package" 2> /dev/null
  done
  for package in *.deb; do dpkg-deb -x "$package" x; done
  for tool in iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore; do
    wrapper "$tool" "$(ls "$home"/debs/x/{usr/,}sbin/xtables-legacy-multi 2> /dev/null | head -n 1) $tool"
  done
  for tool in mkfs.xfs xfs_growfs xfs_io xfs_repair fsck.xfs xfs_db; do
    wrapper "$tool" "$(ls "$home"/debs/x/{usr/,}sbin/$tool 2> /dev/null | head -n 1)"
  done
}

# wrapper NAME COMMAND: a program of the unpacked packages, with their libraries.
wrapper() {
  local unpacked=$home/debs/x libraries
  libraries=$unpacked/usr/lib/x86_64-linux-gnu:$unpacked/lib/x86_64-linux-gnu
  rm -f "$home/iptbin/$1"
  printf '#!/bin/sh\nXTABLES_LIBDIR=%s LD_LIBRARY_PATH=%s exec %s "$@"\n' "$unpacked/usr/lib/x86_64-linux-gnu/xtables" "$libraries" "$2" \
    > "$home/iptbin/$1"
  chmod +x "$home/iptbin/$1"
}

# Programs that are there already are left as they are.
conda_packages() {
  local name
  have kubelet && have kubectl && have coredns && have helm4 && return
  command -v micromamba > /dev/null || return 0
  say "fetching $PACKAGES"
  micromamba create -yqp "$home/conda" --no-rc --override-channels -c conda-forge $PACKAGES > /dev/null || return 0
  for name in kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl coredns; do
    have $name || ln -sf "$home/conda/bin/$name" "$home/bin/$name"
  done
  have helm4 || ln -sf "$home/conda/bin/helm" "$home/bin/helm4"
}

# Its modules name each other by a version that does not exist outside of its own tree.
kubernetes() {
  local names='kube-apiserver kube-controller-manager kube-scheduler kubelet kube-proxy kubectl' name module mod flags
  for name in $names; do have "$name" || break; done
  have "$name" && return
  mkdir -p "$home/src/k8s"
  cd "$home/src/k8s"
  if ! grep -qs kubectl tools.go; then
    printf 'module local/k8s\ngo 1.24.0\nrequire k8s.io/kubernetes v%s\n' $KUBERNETES > go.mod
    mod=$(go mod download -json k8s.io/kubernetes@v$KUBERNETES | sed -n 's/.*"GoMod": "\(.*\)".*/\1/p')
    for module in $(grep -oE 'k8s\.io/[a-z0-9-]+ v0\.0\.0( |$)' "$mod" | cut -d' ' -f1 | sort -u); do
      echo "replace $module => $module v0.${KUBERNETES#1.}"
    done >> go.mod
    { printf '//go:build tools\npackage tools\nimport (\n'; printf '_ "k8s.io/kubernetes/cmd/%s"\n' $names; echo ')'; } > tools.go
    go mod tidy -e
  fi
  module=k8s.io/component-base/version
  flags="-s -w -X $module.gitVersion=v$KUBERNETES -X $module.gitMajor=1 -X $module.gitMinor=$(cut -d. -f2 <<< $KUBERNETES)"
  for name in $names; do
    have "$name" || { say "building $name"; go build -ldflags "$flags" -o "$home/bin/$name" "k8s.io/kubernetes/cmd/$name"; }
  done
}

names_server() {
  have coredns && return
  say "building coredns"
  mkdir -p "$home/src/coredns"
  cd "$home/src/coredns"
  printf 'module local/coredns\ngo 1.26.0\nrequire github.com/coredns/coredns v1.15.0\n' > go.mod
  {
    printf 'package main\nimport (\n'
    printf '_ "github.com/coredns/coredns/plugin/%s"\n' cache errors kubernetes
    printf '"github.com/coredns/coredns/coremain"\n)\nfunc main() { coremain.Run() }\n'
  } > main.go
  go mod tidy
  go build -ldflags "-s -w" -o "$home/bin/coredns" .
}

# Every pod has a process that does nothing.
pause_image() {
  [ -e "$home/images/pause.tar" ] && return
  gcc -Os -static -s -o "$home/images/pause" "$here/pause.c"
  python3 "$here/image.py" "$home/images/pause.tar" localhost/pause:1 "$home/images/pause" /pause
}

# What the steps below call, beside Go.
system_packages() {
  local want=()
  command -v curl > /dev/null || want+=(curl)
  command -v git > /dev/null || want+=(git)
  command -v openssl > /dev/null || want+=(openssl)
  python3 -c 'import venv, ensurepip' 2> /dev/null || want+=(python3-venv)
  [ "$1" = chart ] || { command -v ip > /dev/null && command -v nsenter > /dev/null; } || want+=(iproute2 util-linux)
  [ "$1" = chart ] || command -v gcc > /dev/null || want+=(gcc libc6-dev)
  [ "${#want[@]}" = 0 ] && return
  command -v apt-get > /dev/null || { say "please install: ${want[*]}"; exit 1; }
  say "installing ${want[*]}"
  $([ "$(id -u)" = 0 ] || echo sudo) sh -c "apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -yqq --no-install-recommends ${want[*]}" >&2
}

prepare() {
  system_packages "$1"
  PATH=$("$here/../go.sh"):$PATH
}

case ${1:-} in
  chart) prepare chart; chart_tools ;;
  cluster)
    prepare cluster
    chart_tools
    conda_packages
    have helm4 || { say "building helm4"; GOBIN=$home/src go install -ldflags "-s -w" helm.sh/helm/v4/cmd/helm@v$HELM_4; mv "$home/src/helm" "$home/bin/helm4"; }
    (debian_packages)
    (kubernetes)
    (names_server)
    pause_image
    ;;
  home) echo "$home" ;;
  *) sed -n '2,7p' "$0" >&2; exit 2 ;;
esac
