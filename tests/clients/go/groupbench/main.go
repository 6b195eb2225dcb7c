// The load generator of tests/bench/kafka/features.py. It prints table rows, and fails at any unexpected error code.
//
// Each member has its own connection and sends requests directly. A client library would decode every record, and would
// then need more CPU than the broker.
package main

import (
	"context"
	"flag"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"weir/tests/clients/cputime"
)

var (
	bootstrap = flag.String("bootstrap", "", "host:port of the only broker")
	brokerPid = flag.Int("pid", 0, "process id of the broker")
	name      = flag.String("name", "", "first column of the output")
	topic     = flag.String("topic", "", "a new topic, and the name of the streams group")
	members   = flag.Int("members", 1, "size of the group")
	records   = flag.Int64("records", 0, "backlog of the share group")
	fetchKiB  = flag.Int("fetch-kib", 0, "byte limit of a share fetch")
	duration  = flag.Duration("duration", 0, "time of the measurement")
)

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

// The sum of some measured periods.
type usage struct {
	count                         float64
	elapsed, brokerCPU, clientCPU time.Duration
}

// Measures one period. `work` returns the number of records or heartbeats.
func (u *usage) measure(work func() int64) {
	start, brokerCPU, clientCPU := time.Now(), cputime.Of(*brokerPid), cputime.Of(os.Getpid())
	u.count += float64(work())
	u.elapsed += time.Since(start)
	u.brokerCPU += cputime.Of(*brokerPid) - brokerCPU
	u.clientCPU += cputime.Of(os.Getpid()) - clientCPU
}

// Creates the topic, and makes the broker create the topic of the group coordinator.
func createTopic(client *kgo.Client, partitions int32) {
	admin := kadm.NewClient(client)
	_, err := admin.CreateTopic(context.Background(), partitions, 1, nil, *topic)
	check(err)
	for !admin.FindGroupCoordinators(context.Background(), "any").Ok() {
		time.Sleep(retryWait)
	}
}

func main() {
	flag.Parse()
	run := map[string]func(*kgo.Client){"share": runShare, "streams": runStreams}[flag.Arg(0)]
	if run == nil || *bootstrap == "" {
		log.Fatal("-bootstrap and the mode (share or streams) are required")
	}
	time.AfterFunc(2*(*duration)+5*time.Minute, func() { log.Fatal("the benchmark timed out") })
	// The batch size is the default of Kafka's Java producer.
	client, err := kgo.NewClient(kgo.SeedBrokers(*bootstrap), kgo.ProducerBatchMaxBytes(16384),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(time.Second), kgo.DisableClientMetrics())
	check(err)
	defer client.Close()
	run(client)
}
