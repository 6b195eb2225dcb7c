# The long suites, which `make release-check` runs. Each is also a target of its own.
#
# Tests with processes run the optimized binary from the quick test programs. Only programs that contain the tested code
# are optimized themselves.

SEED ?=
SEEDS ?= 50
SECONDS_PER_TARGET ?= 60
FROM ?= 18b91f74
LONG_TESTS = $(WITH_RELEASE) tests/run.sh --profile long
SUITES ?= all-processes all-seeds speed-limits rustdoc examples extremes faults balancer alerts steering frameworks deliveries functions aws \
  console mirror-long standby differential-random upgrade life sim properties transaction-search bench fuzz k8s images \
  publishing arm64 kernel-tls

##@ Long suites
.PHONY: all-processes all-seeds speed-limits rustdoc examples life sim properties extremes transaction-search fuzz faults balancer alerts steering frameworks deliveries functions aws console mirror-long standby upgrade differential-random k8s images publishing arm64 kernel-tls

all-processes: build test-deps ## run the tests with processes on the optimized binary, also those that `make test` leaves out
	$(LONG_TESTS) -E 'binary(processes) | binary(measurements) | binary(destinations)'

all-seeds: deps ## run the simulations and the other tests with all their fixed seeds
	SIM=long tests/run.sh --profile long -E 'not (binary(processes) | binary(measurements) | binary(destinations))'

speed-limits: build ## check the CPU time of each command, of a plan for 100,000 partitions, and of `weir apply` with 10,000 topics
	$(LONG_TESTS) --run-ignored only each_command_finishes_in_less_than_50_ms
	$(LONG_TESTS) --run-ignored only --no-capture ten_thousand_topics_need_few_requests
	cargo test --release --locked -p admin --test planner -- --ignored

rustdoc: deps ## check the links and the syntax of documentation comments
	RUSTDOCFLAGS="-D warnings -A rustdoc::invalid_rust_codeblocks" cargo doc --locked --workspace --no-deps --document-private-items --quiet

examples: build ## run and check the examples
	set -e; for script in examples/*/run.sh; do WEIR="$(RELEASE_BINARY)" $$script; done

life: deps ## simulate 1,000 lives of a cluster from SEED=n on, and list the operations and faults that never overlapped
	SIM=long WEIR_SIM_SEEDS=1000 WEIR_SIM_FIRST_SEED=$(or $(SEED),$(shell date +%s)) \
	  cargo test --release --locked -p tests --test sim sim_cluster_keeps_its_promises -- --nocapture

sim: deps ## run the simulations with new seeds for CPU_MINUTES=60, or replay SEED=n
	CPU_MINUTES=$(CPU_MINUTES) SEED=$(SEED) tests/sim.sh

properties: deps ## run the property tests with CASES=20000 random cases each, or replay SEED=n
	@seed=$(or $(SEED),$$(date +%s)); echo "SEED=$$seed"; PROPTEST_DISABLE_FAILURE_PERSISTENCE=1 PROPTEST_CASES=$(or $(CASES),20000) PROPTEST_RNG_SEED=$$seed \
	  cargo test --release --locked --no-fail-fast -p coordinator -p metadata -p protocol --lib --test batch

extremes: build ## store extreme values through all requests and settings with SEEDS=50, or replay SEED=n
	WEIR_SIM_SEED=$(SEED) WEIR_SIM_SEEDS=$(SEEDS) $(LONG_TESTS) -E 'test(/^single_node::extreme_values::/)'

transaction-search: deps ## search the transaction coordinator exhaustively, with a crash and a duplicate request
	cargo test --release --locked -p coordinator --lib combined_faults -- --ignored --nocapture

fuzz: deps ## fuzz every decoder for SECONDS_PER_TARGET=60 (the first run installs cargo-fuzz)
	cargo install --quiet --locked --debug --root target/cargo-fuzz cargo-fuzz@0.13.2
	@# With RUSTC_BOOTSTRAP, the stable compiler accepts the options for AddressSanitizer.
	set -e; cd protocol; for file in fuzz/fuzz_targets/*.rs; do \
	  RUSTC_BOOTSTRAP=1 ../target/cargo-fuzz/bin/cargo-fuzz run "$$(basename $$file .rs)" -- -max_total_time=$(SECONDS_PER_TARGET); done

faults: build test-deps ## run operations and faults on real nodes under load, for MINUTES=30 or FAULTS=n, with SEED=n (needs root)
	FAULTS=$(FAULTS) FAULTS_MINUTES=$(or $(MINUTES),30) FAULTS_SEED=$(or $(SEED),$(shell date +%s)) $(LONG_TESTS) -E 'test(/^faults::/)' --no-capture

balancer: build ## run the long tests of healing, balancing and a rolling restart on six nodes
	BALANCER=long $(LONG_TESTS) -E 'test(/^cluster::balancer::/)' --no-capture

alerts: build test-deps ## run bad and good days under a real Prometheus with the shipped rules (needs root)
	$(LONG_TESTS) -E 'test(/^cluster::alerts::/)'

steering: build test-deps ## run five client libraries and librdkafka 2.4 in one zone through 50 restarts (needs micromamba)
	@# That release has no build for a newer Python.
	micromamba create --quiet --yes --prefix "$(CURDIR)/target/old-librdkafka" --channel conda-forge python=3.12 pip
	target/old-librdkafka/bin/python -m pip install -q confluent-kafka==2.4.0
	RESTARTS=50 OLD_LIBRDKAFKA="$(CURDIR)/target/old-librdkafka/bin/python" $(LONG_TESTS) -E 'test(/^cluster::steering::/)' --no-capture

frameworks: build test-deps ## run the long tests of Kafka Streams, Connect, MirrorMaker, Flink and Spark
	@tests/frameworks/engines.sh install
	FRAMEWORKS=long $(LONG_TESTS) -E 'test(/^frameworks::/)' --run-ignored all

deliveries: build test-deps ## test deliveries with all real destinations and readers (the first run installs them)
	$(LONG_TESTS) -E 'binary(destinations) | test(pyarrow)' --run-ignored all --test-threads 2
	$(LONG_TESTS) -E 'test(/^deliveries::(debezium|import)::/) | test(first_steps_with_other_servers)' --run-ignored all --no-capture

functions: build test-deps ## test functions, with 50 kills of runners, handlers and brokers
	FUNCTION_KILLS=50 $(LONG_TESTS) -E 'test(/^deliveries::functions::/)'

aws: build test-deps ## test with all of AWS's clients, KCL, KPL, Flink and OpenTofu (the first run installs them)
	@tests/aws/clients.sh install long
	$(WITH_RELEASE) tests/aws/run.sh long

console: build test-deps ## run the long browser tests of the console
	CONSOLE=long $(WITH_RELEASE) tests/console/run.sh test

mirror-long: build test-deps ## mirror a Kafka under load for ten minutes, with 50 broker kills and 50 connection failures
	WEIR_MIRROR_KILLS=50 WEIR_MIRROR_SECONDS=600 WEIR_MIRROR_CUTS=50 $(LONG_TESTS) -E 'test(/^migration::.*(kafka_is_mirrored_exactly|repeated_disconnects)/)' --no-capture

standby: build test-deps ## run five client libraries and Kafka Streams through switchovers and a fail-over of two secured clusters
	STANDBY=long $(LONG_TESTS) -E 'test(/^migration::running_clients::/)' --run-ignored all --no-capture
	$(LONG_TESTS) -E 'test(/^migration::roles::/)' --run-ignored only --no-capture
	WEIR_SIM_SEEDS=24 cargo test --release --locked -p tests --test sim standby:: -- --nocapture

upgrade: build test-deps target/released/$(FROM)/weir ## upgrade three nodes under load from the commit FROM=18b91f74, and roll back (the first run builds it)
	RELEASED_WEIR="$(CURDIR)/target/released/$(FROM)/weir" $(LONG_TESTS) -E 'test(/^release::rolling_upgrade::/)' --run-ignored all --no-capture

target/released/%/weir: | deps
	mkdir -p $(@D)/source
	git archive --output $(@D)/source.tar $*
	tar -xf $(@D)/source.tar -C $(@D)/source
	cd $(@D)/source && CARGO_PROFILE_DEV_DEBUG=false cargo build --locked --target-dir target -p tools
	mv $(@D)/source/target/debug/weir $@
	rm -rf $(@D)/source $(@D)/source.tar

differential-random: build test-deps ## compare Kafka and Weir on REQUESTS=20000 random requests, with SEED=n
	DIFFERENTIAL=kafka DIFFERENTIAL_REQUESTS=$(or $(REQUESTS),20000) DIFFERENTIAL_SEED=$(or $(SEED),1) $(LONG_TESTS) -E 'test(/^differential::/)'

k8s: build test-deps target/released/18b91f74/weir ## test the chart on a real Kubernetes under load, or only SCENARIO=scales (needs root; the first run installs Kubernetes)
	@tests/k8s/tools.sh cluster
	RELEASED_WEIR="$(CURDIR)/target/released/18b91f74/weir" $(LONG_TESTS) -E 'test(/^k8s::/)' --run-ignored all --no-capture $(SCENARIO)

images: package test-deps ## run the images and the steps of Testcontainers on the containerd of `make k8s` (needs root)
	@tests/k8s/tools.sh cluster
	tests/k8s/images.sh

publishing: build ## lint the release workflow, and publish the packages to a registry on loopback
	@tools/deps.sh publish
	@tests/k8s/tools.sh chart
	$(WITH_RELEASE) tests/publishing.sh

arm64: build build-arm64 test-deps ## test the protocol and storage on emulated arm64, and move data between the architectures
	tests/arm64.sh crates
	tests/arm64.sh data

kernel-tls: ## run host/tests/tls.rs in a virtual machine with kernel TLS
	tests/kernel_tls.sh "$$(cargo test --release --locked -p host --test tls --no-run --message-format=json | sed -n 's/.*"executable":"\([^"]*\)".*/\1/p')"
