# Weir. `make help` lists the targets. CI runs only targets of this file.

SEED ?=
SEEDS ?= 50
SECONDS_PER_TARGET ?= 60
PREFIX ?= /usr/local
FROM ?= a5a8a259
NATIVE_ARCH := $(subst x86_64,amd64,$(subst aarch64,arm64,$(shell uname -m)))
ARCH = $(NATIVE_ARCH)
CROSS_ARCH = $(filter-out $(NATIVE_ARCH),$(ARCH))

##@ Build and run
.PHONY: help run demo examples build build-arm64 deps install package package-profiled clean-data

help: ## list the targets
	@sed -nE 's/^##@ (.*)/\n\1/p; s/^([a-z0-9-]+):.*## /  \1\t/p' $(MAKEFILE_LIST) | expand -t 23

run: build ## build, then start a node on 127.0.0.1:9092 with a schema registry, and its data in ./weir-data
	exec target/release/weir server --dev

demo: ## run four nodes with traffic, groups, functions, a stream and a delivery until Ctrl-C; builds only if there is no binary
	@test -x target/release/weir || $(MAKE) build
	@examples/demo.sh

examples: build ## run and check the examples
	set -e; for script in examples/*/run.sh; do $$script; done

build: deps ## build target/release/weir
	cargo build --release --locked -p tools

build-arm64: ## cross-compile weir for arm64 in target/arm64
	@tools/deps.sh arm64
	tools/package/arm64.sh cargo build -p tools

deps: ## install missing system packages
	@tools/deps.sh

install: build ## install the stripped binary under PREFIX=/usr/local
	install -D --strip target/release/weir $(DESTDIR)$(PREFIX)/bin/weir

package: build$(CROSS_ARCH:%=-%) ## build a tarball, a Debian package, a wheel and two container images in target/package; ARCH=arm64 cross-compiles
	$(if $(CROSS_ARCH),WEIR_BINARY="$$(tools/package/arm64.sh binary)") tools/package/package.sh

package-profiled: test-deps ## like package, with profile-guided optimisation; builds twice, and tests the packages
	$(if $(CROSS_ARCH),$(error a profiled build cannot be cross-compiled; run `make package ARCH=$(ARCH)`))
	tools/package/profiled_build.sh
	CARGO_TARGET_DIR="$(CURDIR)/target/profiled" cargo test --release --locked --workspace --test release -- package:: ephemeral::
	WEIR_BINARY="$(CURDIR)/target/profiled/release/weir" tools/package/package.sh

clean-data: ## delete the data of `make run`
	rm -rf weir-data

##@ Check a change
.PHONY: test test-deps verify fix chart

test: build ## run test-deps and all tests; a test whose program is still missing is skipped, or fails with CI=true
	@$(MAKE) --no-print-directory test-deps || echo "cannot install all programs for the tests; continuing without them" >&2
	tests/run.sh

test-deps: deps ## install kcat, Kafka's tools, clients in five languages and a browser for the tests
	@status=0; tests/runtimes.sh install || status=$$?; tests/console/run.sh install || status=$$?; \
	  tests/aws/clients.sh install short || status=$$?; exit $$status

verify: deps ## check the format, scripts, clippy, rustdoc and the project's rules; changes no files
	cargo fmt --all --check
	tests/lint_scripts.sh
	tests/console/run.sh lint
	cargo clippy --release --locked --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings -A rustdoc::invalid_rust_codeblocks" cargo doc --release --locked --workspace --no-deps --document-private-items --quiet
	cargo test --release --locked --workspace --test tidy

fix: ## format the code and apply clippy's fixes
	cargo fmt --all
	cargo clippy --release --fix --allow-dirty --allow-staged --workspace --all-targets

chart: ## test the Helm chart without a cluster: lint, schemas of two Kubernetes releases, unit tests
	@tests/k8s/tools.sh chart
	@tests/k8s/chart.sh

##@ Long tests
.PHONY: sim properties extremes transaction-search fuzz faults balancer steering frameworks deliveries functions aws console mirror-long standby upgrade differential-random k8s images arm64 kernel-tls

sim: deps ## run the simulations with new seeds for CPU_MINUTES=60, or replay SEED=n
	CPU_MINUTES=$(CPU_MINUTES) SEED=$(SEED) tests/sim.sh

properties: deps ## run the property tests with CASES=20000 random cases each, or replay SEED=n
	@seed=$(or $(SEED),$$(date +%s)); echo "SEED=$$seed"; OPTIMIZE_TESTS=true PROPTEST_DISABLE_FAILURE_PERSISTENCE=1 PROPTEST_CASES=$(or $(CASES),20000) PROPTEST_RNG_SEED=$$seed \
	  cargo test --release --locked --target-dir target/properties --no-fail-fast -p coordinator -p metadata -p protocol --lib --test batch

extremes: build ## store extreme values through all requests and settings with SEEDS=50, or replay SEED=n
	WEIR_SIM_SEED=$(SEED) WEIR_SIM_SEEDS=$(SEEDS) cargo test --release --locked --workspace --test single_node extreme_values

transaction-search: deps ## search the transaction coordinator exhaustively, with a crash and a duplicate request
	OPTIMIZE_TESTS=true cargo test --release --locked --workspace --lib combined_faults -- --ignored --nocapture

fuzz: ## cargo-fuzz on every decoder, SECONDS_PER_TARGET=60 each (needs a nightly toolchain and cargo-fuzz)
	cd protocol && for t in $$(cargo +nightly fuzz list); do cargo +nightly fuzz run $$t -- -max_total_time=$(SECONDS_PER_TARGET) || exit 1; done

faults: build test-deps ## inject FAULTS=60 faults into six nodes under load, with SEED=n (needs root)
	FAULTS=$(or $(FAULTS),60) FAULTS_SEED=$(or $(SEED),$(shell date +%s)) cargo test --release --locked --workspace --test faults -- --nocapture

balancer: build ## run the long tests of healing, balancing and a rolling restart on six nodes
	BALANCER=long cargo test --release --locked --workspace --test cluster balancer -- --test-threads 1

steering: build test-deps ## run five client libraries and librdkafka 2.4 in one zone through 50 restarts
	tests/runtimes.sh python -m pip install -q --upgrade --target target/old-librdkafka confluent-kafka==2.4.0
	RESTARTS=50 OLD_LIBRDKAFKA="$(CURDIR)/target/old-librdkafka" cargo test --release --locked --workspace --test cluster steering -- --nocapture

frameworks: build test-deps ## run the long tests of Kafka Streams, Connect, MirrorMaker, Flink and Spark
	@tests/frameworks/engines.sh install
	FRAMEWORKS=long cargo test --release --locked --workspace --test frameworks -- --include-ignored

deliveries: build test-deps ## test deliveries with all real destinations and readers (the first run installs them)
	cargo test --release --locked --workspace --no-fail-fast --test sinks --test iceberg -- --include-ignored
	cargo test --release --locked --workspace --lib pyarrow -- --ignored
	cargo test --release --locked --workspace --test deliveries -- --include-ignored debezium:: import::
	cargo test --release --locked --workspace --test release first_steps -- --ignored

functions: build test-deps ## test functions, with 50 kills of runners, handlers and brokers
	FUNCTION_KILLS=50 cargo test --release --locked --workspace --test deliveries functions::

aws: build test-deps ## test with all of AWS's clients, KCL, KPL, Flink and OpenTofu (the first run installs them)
	@tests/aws/clients.sh install long
	tests/aws/run.sh long

console: build test-deps ## run the long browser tests of the console
	CONSOLE=long tests/console/run.sh test

mirror-long: build test-deps ## mirror a Kafka under load for ten minutes, with 50 broker kills and 50 connection failures
	WEIR_MIRROR_KILLS=50 WEIR_MIRROR_SECONDS=600 WEIR_MIRROR_CUTS=50 cargo test --release --locked --workspace --test migration -- --nocapture kafka_is_mirrored_exactly repeated_disconnects

standby: build test-deps ## run five client libraries and Kafka Streams through switchovers and a fail-over of two secured clusters
	STANDBY=long cargo test --release --locked --workspace --test migration running_clients -- --include-ignored --nocapture --test-threads 1
	cargo test --release --locked --workspace --test migration roles:: -- --ignored --nocapture
	WEIR_SIM_SEEDS=24 cargo test --release --locked --workspace --test sim standby:: -- --nocapture

upgrade: build test-deps target/released/$(FROM)/weir ## upgrade three nodes under load from the commit FROM=a5a8a259, and roll back (the first run builds it)
	RELEASED_WEIR="$(CURDIR)/target/released/$(FROM)/weir" cargo test --release --locked --workspace --test release rolling_upgrade -- --ignored --nocapture

target/released/%/weir: | deps
	mkdir -p $(@D)/source
	git archive --output $(@D)/source.tar $*
	tar -xf $(@D)/source.tar -C $(@D)/source
	cd $(@D)/source && CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --target-dir target -p tools
	mv $(@D)/source/target/debug/weir $@
	rm -rf $(@D)/source $(@D)/source.tar

differential-random: build test-deps ## compare Kafka and Weir on REQUESTS=20000 random requests, with SEED=n
	DIFFERENTIAL=kafka DIFFERENTIAL_REQUESTS=$(or $(REQUESTS),20000) DIFFERENTIAL_SEED=$(or $(SEED),1) cargo test --release --locked --workspace --test differential

k8s: build test-deps ## test the chart on a real Kubernetes under load, or only SCENARIO=scales (needs root; the first run installs Kubernetes)
	@tests/k8s/tools.sh cluster
	cargo test --release --locked --workspace --test kubernetes -- --ignored --nocapture --test-threads 1 $(SCENARIO)

images: package test-deps ## run the images and the steps of Testcontainers on the containerd of `make k8s` (needs root)
	@tests/k8s/tools.sh cluster
	tests/k8s/images.sh

arm64: build build-arm64 test-deps ## test the protocol and storage on emulated arm64, and move data between the architectures
	tests/arm64.sh crates
	tests/arm64.sh data

kernel-tls: ## run host/tests/tls.rs in a virtual machine with kernel TLS
	tests/kernel_tls.sh "$$(cargo test --release --locked -p host --test tls --no-run --message-format=json | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"

##@ Measure
.PHONY: bench bench-kafka scale bench-transactions bench-groups bench-streams bench-tiered bench-zones bench-commands bench-registry bench-delivery bench-function bench-kinesis bench-size bench-mirror bench-tls bench-shared bench-console

bench: build test-deps ## measure and check the costs of requests: CPU, system calls, instructions, latency beside Kafka
	OPTIMIZE_TESTS=true COSTS=$(or $(COSTS),full) KAFKA_NODE_HEAP="-Xms1g -Xmx1g" JVM_TUNING=-XX:+UseG1GC cargo test --release --locked --workspace --test costs -- --test-threads 1
	tests/bench/kafka/run.sh --check --systems weir --output target/bench-limits

bench-kafka: build test-deps ## compare Weir with Kafka in ROUNDS=3 of all WORKLOADS; writes to target/bench-kafka
	tests/bench/kafka/run.sh --rounds $(or $(ROUNDS),3) $(if $(WORKLOADS),--workloads $(WORKLOADS))

scale: build test-deps ## measure 10,000 partitions beside Kafka, 100 simulated brokers, a compaction and a coordinator load
	OPTIMIZE_TESTS=true SCALE=full KAFKA_NODE_HEAP="-Xms1g -Xmx1g" JVM_TUNING= cargo test --release --locked --workspace --test scale -- --nocapture --test-threads 1

bench-transactions: build test-deps ## measure transactions with 1 and 1,000 producers, beside Kafka
	tests/bench/transactions.sh

bench-groups: build test-deps ## measure a share group and a streams group of 10,000 members, beside Kafka
	tests/bench/groups.sh share
	tests/bench/groups.sh streams

bench-streams: build test-deps ## measure how long stateful tasks of Kafka Streams pause when they move, beside Kafka
	tests/bench/streams.sh

bench-tiered: build test-deps ## measure tiered storage with MinIO: recent records, old records, a new replica of 10 GB
	tests/bench/tiered.sh

bench-zones: build test-deps ## measure and check the bytes between three zones, with and without the bucket, beside Kafka
	tests/bench/zones.sh

bench-commands: build test-deps ## measure `weir produce` and `weir consume` beside kcat
	tests/bench/commands.sh

bench-registry: build test-deps ## measure the schema registry with 100,000 schemas, and validation at the broker
	tests/bench/registry.py
	tests/bench/validation.sh

bench-delivery: build test-deps ## measure a delivery to Iceberg, beside Iceberg's Kafka Connect sink
	tests/bench/delivery.sh

bench-function: build test-deps ## measure the CPU time, memory and latency of `weir function run`
	tests/bench/function.sh

bench-kinesis: build test-deps ## measure puts, reads and subscriptions of the Kinesis API, beside the Kafka protocol
	tests/aws/run.sh short bench_kinesis

bench-size: build test-deps ## compare the predictions of `weir cluster size` with measured loads
	tests/bench/size.sh

bench-mirror: build ## measure the cost of mirroring a topic, beside MirrorMaker 2
	tests/bench/mirror.sh 1000000

bench-tls: build ## measure the CPU cost of TLS per GB and per handshake, beside Kafka
	tests/bench/tls.sh 1000000

bench-shared: build ## measure the effect of 10,000 ACLs, a throttled client and incomplete handshakes on other clients
	tests/bench/shared.sh

bench-console: build test-deps ## measure the console's page times on a large cluster, and the cost of an open console
	tests/console/run.sh node tests/console/bench.js pages
	tests/console/run.sh node tests/console/bench.js cost

##@ Regenerate files in the repository
.PHONY: settings differential screenshot released

settings: deps ## regenerate the reference of settings and commands, and the list of settings without effect
	WEIR_WRITE=1 cargo test --release --locked --workspace --test settings --test command_reference
	WEIR_WRITE=1 cargo test --release --locked --workspace --lib reference_page_of_deliveries

differential: build test-deps ## record the responses of Kafka 4.4.0 to the requests in tests/differential
	DIFFERENTIAL=record cargo test --release --locked --workspace --test differential

screenshot: build ## create the picture of the console in the README
	tests/console/run.sh node tests/console/screenshot.js docs/guides/console.png

released: build ## save this release's data directories for upgrade tests as RELEASE=name; run it after a format change
	RELEASED=$(RELEASE) cargo test --release --locked --workspace --test release upgrades::directories_of
