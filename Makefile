# Weir. `make help` lists the targets that have `##`. `make help-all` adds those with `###` and those of the included files.

PREFIX ?= /usr/local
NATIVE_ARCH := $(subst x86_64,amd64,$(subst aarch64,arm64,$(shell uname -m)))
ARCH = $(NATIVE_ARCH)
CROSS_ARCH = $(filter-out $(NATIVE_ARCH),$(ARCH))
RELEASE_BINARY = $(shell realpath -m "$(or $(WEIR_BINARY),target/release/weir)")
WITH_RELEASE = WEIR_BINARY="$(RELEASE_BINARY)"

##@ Build and run
.PHONY: help help-all run demo quick build build-arm64 deps install package package-profiled publish publish-deps clean-data

help: ## list the usual targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z0-9-]+):.* ## /  \1\t/p' Makefile | expand -t 23

help-all: ## also list each long suite and the rare targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z0-9-]+):.* ###? /  \1\t/p' $(MAKEFILE_LIST) | expand -t 23

run: quick ## start a node of the quick build on 127.0.0.1:9092 with a schema registry, and its data in ./weir-data
	exec target/debug/weir server --dev

demo: quick ## run four nodes with traffic, groups, functions, a stream and a delivery until Ctrl-C
	@examples/demo.sh

quick: deps ## build target/debug/weir, which is not for measurements or production
	cargo build --locked -p tools

build: deps ## build the optimized target/release/weir
	cargo build --release --locked -p tools

build-arm64: ### cross-compile weir for arm64 in target/arm64
	@tools/deps.sh arm64
	tools/package/arm64.sh cargo build -p tools

deps: ## install missing system packages
	@tools/deps.sh

install: build ## install the stripped binary under PREFIX=/usr/local
	install -D --strip target/release/weir $(DESTDIR)$(PREFIX)/bin/weir

package: build$(CROSS_ARCH:%=-%) ## build a tarball, a Debian package, a wheel and two container images in target/package; ARCH=arm64 cross-compiles
	$(if $(CROSS_ARCH),WEIR_BINARY="$$(tools/package/arm64.sh binary)") tools/package/package.sh

package-profiled: test-deps ### like package, with profile-guided optimisation; builds twice, and tests the packages
	$(if $(CROSS_ARCH),$(error a profiled build cannot be cross-compiled; run `make package ARCH=$(ARCH)`))
	tools/package/profiled_build.sh
	WEIR_BINARY="$(CURDIR)/target/profiled/release/weir" tests/run.sh --profile long release::package:: release::ephemeral::
	WEIR_BINARY="$(CURDIR)/target/profiled/release/weir" tools/package/package.sh

publish-deps: ### install what `make publish` and the packages for arm64 need, apart from gh and helm
	@tools/deps.sh publish
	rustup target add aarch64-unknown-linux-gnu

publish: ### publish target/package as the release TAG; the workflow for tags calls it
	tools/package/publish.sh

clean-data: ## delete the data of `make run`
	rm -rf weir-data

##@ Check a change
.PHONY: test test-deps verify fix chart release-check

test: quick ## run test-deps, the unit tests and a short form of each suite
	@$(MAKE) --no-print-directory test-deps || echo "cannot install all programs for the tests; continuing without them" >&2
	tests/run.sh

test-deps: deps ## install kcat, Kafka's tools, clients in five languages, databases and a browser for the tests
	@status=0; tests/runtimes.sh install || status=$$?; tests/console/run.sh install || status=$$?; \
	  tests/aws/clients.sh install short || status=$$?; \
	  for name in postgres clickhouse opensearch duckdb pyiceberg; do services/delivery/tests/software.sh $$name > /dev/null || status=$$?; done; \
	  exit $$status

verify: deps ## check the format, scripts, clippy and the project's rules; changes no files
	cargo fmt --all --check
	tests/lint_scripts.sh
	tests/console/run.sh lint
	cargo clippy --locked --workspace --all-targets -- -D warnings
	cargo test --locked -p tidy --quiet

fix: ## format the code and apply clippy's fixes
	cargo fmt --all
	cargo clippy --fix --allow-dirty --allow-staged --workspace --all-targets

chart: ## test the Helm chart without a cluster: lint, schemas of two Kubernetes releases, unit tests
	@tests/k8s/tools.sh chart
	@tests/k8s/chart.sh

release-check: build ## run all long suites, or SUITES="faults sim", on the optimized binary; a second run resumes the first
	@tests/release_check.sh $(SUITES)

##@ Measure
.PHONY: bench

bench: build test-deps ## measure WORKLOADS="costs limits scale", or others of tests/bench/README.md, such as one-node
	$(WITH_RELEASE) tests/bench/run.sh $(or $(WORKLOADS),costs limits scale)

##@ Regenerate files in the repository
.PHONY: settings differential screenshot released

settings: deps ## regenerate the reference of settings, commands and problems, the alert rules, and the list of settings without effect
	WEIR_WRITE=1 tests/run.sh -E '(binary(processes) & test(/^settings::/)) | binary(command_reference) | test(reference_page_of_deliveries)'

differential: test-deps ### record the responses of Kafka 4.4.0 to the requests in tests/differential
	DIFFERENTIAL=record cargo test --locked -p tests --test processes differential::

screenshot: quick ### create the picture of the console in the README
	tests/console/run.sh node tests/console/screenshot.js docs/guides/console.png

released: build ### save this release's data directories for upgrade tests as RELEASE=name; run it after a format change
	RELEASED=$(RELEASE) $(WITH_RELEASE) cargo test --locked -p tests --test processes upgrades::directories_of

include tests/suites.mk
