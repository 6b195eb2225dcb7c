// The load generator of tests/bench/kafka. It runs one bounded workload and prints its figures as JSON. It fails if a
// record is not acknowledged or not received.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	bootstrap   = flag.String("bootstrap", "", "host:port[,host:port]")
	authority   = flag.String("authority", "", "a PEM file with the certificate authority; enables TLS")
	topic       = flag.String("topic", "", "the topic")
	replicas    = flag.Int("replicas", 1, "the replication factor of new topics")
	count       = flag.Int("count", 0, "records, members or topics")
	recordBytes = flag.Int("bytes", 1000, "the size of a record")
	batchBytes  = flag.Int("batch", 128<<10, "the most bytes in a batch")
	acks        = flag.String("acks", "all", "0, 1 or all")
	linger      = flag.Duration("linger", 5*time.Millisecond, "how long a batch waits for more records")
	buffered    = flag.Int("buffered", 20_000, "the most records without an acknowledgement")
	rate        = flag.Int("rate", 0, "records per second")
	seconds     = flag.Float64("seconds", 0, "the duration")
	brokerPid   = flag.Int("pid", 0, "the process id of the broker")
)

type figures map[string]float64

var workloads = map[string]func(context.Context) figures{
	"produce": produce, "consume": consume, "steady": steady, "end-to-end": endToEnd, "groups": groups,
	"first-record": firstRecord, "topics": createTopics, "available": available, "in-sync": inSync,
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// A kernel without preemption runs nothing else on a core during a read. A read of several megabytes takes
// milliseconds, and would delay the producer that shares the cores with this client.
type shortReads struct{ net.Conn }

func (connection shortReads) Read(buffer []byte) (int, error) {
	return connection.Conn.Read(buffer[:min(len(buffer), 128<<10)])
}

func dialWithShortReads(ctx context.Context, network, address string) (net.Conn, error) {
	connection, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return shortReads{connection}, nil
}

func connect(more ...kgo.Opt) *kgo.Client {
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(*bootstrap, ",")...), kgo.DisableClientMetrics(),
		kgo.DefaultProduceTopic(*topic), kgo.MaxBufferedRecords(*buffered), kgo.ProducerLinger(*linger),
		kgo.ProducerBatchMaxBytes(int32(*batchBytes)), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner())}
	if required, isSet := map[string]kgo.Acks{"0": kgo.NoAck(), "1": kgo.LeaderAck()}[*acks]; isSet {
		options = append(options, kgo.RequiredAcks(required), kgo.DisableIdempotentWrite(),
			kgo.MaxProduceRequestsInflightPerBroker(5))
	}
	if *authority != "" {
		pem, err := os.ReadFile(*authority)
		check(err)
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(pem)
		options = append(options, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}), kgo.DialTimeout(time.Minute))
	} else {
		options = append(options, kgo.Dialer(dialWithShortReads))
	}
	client, err := kgo.NewClient(append(options, more...)...)
	check(err)
	return client
}

// A client that retries at once, so that a measured time is that of the cluster.
func connectWithShortRetries() *kgo.Client {
	const pause = 10 * time.Millisecond
	return connect(kgo.ProducerLinger(0), kgo.MetadataMinAge(pause), kgo.UnknownTopicRetries(-1),
		kgo.RetryBackoffFn(func(int) time.Duration { return pause }))
}

func waitUntil(ctx context.Context, isDone func() bool) {
	for !isDone() {
		check(ctx.Err())
		time.Sleep(5 * time.Millisecond)
	}
}

func main() {
	flag.Parse()
	workload := workloads[flag.Arg(0)]
	if workload == nil || *bootstrap == "" {
		log.Fatal("usage: load -bootstrap HOST:PORT [OPTION...] WORKLOAD")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	check(json.NewEncoder(os.Stdout).Encode(workload(ctx)))
}
