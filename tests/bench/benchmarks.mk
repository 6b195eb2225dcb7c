# The benchmarks of single features. `make help-all` lists them.

##@ Benchmarks of features
.PHONY: scale bench-transactions bench-groups bench-streams bench-tiered bench-zones bench-commands bench-registry bench-delivery bench-function bench-kinesis bench-size bench-mirror bench-tls bench-shared bench-console bench-metrics

scale: build test-deps ## measure 10,000 partitions beside Kafka, 100 simulated brokers, a compaction and a coordinator load
	SCALE=full KAFKA_NODE_HEAP="-Xms1g -Xmx1g" JVM_TUNING= $(WITH_RELEASE) cargo test --release --locked -p tests --test measurements scale:: -- --nocapture --test-threads 1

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
	$(WITH_RELEASE) tests/aws/run.sh short bench_kinesis

bench-size: build test-deps ## compare the predictions of `weir cluster size` with measured loads
	tests/bench/size.sh

bench-mirror: build ## measure the cost of mirroring a topic, beside MirrorMaker 2
	tests/bench/mirror.sh 1000000

bench-tls: build ## measure the CPU cost of TLS per GB and per handshake, beside Kafka
	tests/bench/tls.sh 1000000

bench-shared: build ## measure the effect of 10,000 ACLs, a throttled client and incomplete handshakes on other clients
	tests/bench/shared.sh

bench-console: build test-deps ## measure the console's page times on a large cluster, and the cost of an open console
	$(WITH_RELEASE) tests/console/run.sh node tests/console/bench.js pages
	$(WITH_RELEASE) tests/console/run.sh node tests/console/bench.js cost

bench-metrics: build ## measure a scrape of /metrics with 10,000 partitions and 1,000 groups
	$(LONG_TESTS) --run-ignored only --no-capture figures_of_a_scrape
