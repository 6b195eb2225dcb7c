// The load generator of the benchmark `transactions`. Each producer has its own client and transactional id, and runs one
// transaction after the other: 10 records of 100 bytes, spread over the partitions of the topic, and a commit.
//
// It prints one table row, and fails unless a read_committed consumer then reads exactly the committed records.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"weir/tests/clients/cputime"
)

const (
	recordsPerTransaction = 10
	recordBytes           = 100
)

var (
	bootstrap = flag.String("bootstrap", "", "host:port of the broker")
	brokerPid = flag.Int("pid", 0, "process id of the broker")
	name      = flag.String("name", "", "first column of the output")
	topic     = flag.String("topic", "", "an empty topic")
	producers = flag.Int("producers", 1, "number of producers")
	warmUp    = flag.Duration("warm-up", 0, "time before the measurement")
	duration  = flag.Duration("duration", 0, "time of the measurement")
	interval  = flag.Duration("interval", 0, "time between the starts of a producer's transactions; 0 is full speed")
	retryWait = flag.Duration("retry-wait", 5*time.Second, "least time between the retries of a write")
)

// One committed transaction.
type sample struct {
	end           time.Time
	commit, whole time.Duration
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func transact(ctx context.Context, client *kgo.Client) sample {
	value := make([]byte, recordBytes)
	start := time.Now()
	check(client.BeginTransaction())
	for range recordsPerTransaction {
		client.Produce(ctx, &kgo.Record{Topic: *topic, Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
	flushed := time.Now()
	check(client.EndTransaction(ctx, kgo.TryCommit))
	end := time.Now()
	return sample{end, end.Sub(flushed), end.Sub(start)}
}

// Creates the clients and commits one transaction with each. A few connect at a time, to fit the listen backlog.
func connect(ctx context.Context) []*kgo.Client {
	clients := make([]*kgo.Client, *producers)
	slots := make(chan struct{}, 20)
	var group sync.WaitGroup
	for i := range clients {
		slots <- struct{}{}
		group.Go(func() {
			client, err := kgo.NewClient(kgo.SeedBrokers(*bootstrap), kgo.TransactionalID(fmt.Sprint(*topic, "-", i)),
				kgo.ManualFlushing(), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
				kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics(),
				kgo.MetadataMinAge(*retryWait))
			check(err)
			transact(ctx, client)
			clients[i] = client
			<-slots
		})
	}
	group.Wait()
	return clients
}

// Reads the topic up to its end offsets and compares the number of committed records.
func verify(ctx context.Context, expected int) {
	client, err := kgo.NewClient(kgo.SeedBrokers(*bootstrap), kgo.ConsumeTopics(*topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	check(err)
	defer client.Close()
	ends, err := kadm.NewClient(client).ListEndOffsets(ctx, *topic)
	check(err)
	check(ends.Error())
	unread, found := ends[*topic], 0
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if !record.Attrs.IsControl() {
				found++
			}
			if record.Offset+1 >= unread[record.Partition].Offset {
				delete(unread, record.Partition)
			}
		})
	}
	if found != expected {
		log.Fatalf("%d records were committed, but the consumer read %d", expected, found)
	}
}

// The median and the 99th percentile in milliseconds, as two cells.
func percentiles(times []time.Duration) string {
	slices.Sort(times)
	return fmt.Sprintf("%.2f | %.2f", times[len(times)/2].Seconds()*1e3, times[len(times)*99/100].Seconds()*1e3)
}

func main() {
	flag.Parse()
	if *bootstrap == "" || *topic == "" {
		log.Fatal("-bootstrap and -topic are required")
	}
	ctx, cancel := context.WithTimeout(context.Background(), *warmUp+*duration+5*time.Minute)
	defer cancel()
	clients := connect(ctx)
	running, stop := context.WithCancel(ctx)
	samples := make([][]sample, len(clients))
	var group sync.WaitGroup
	for i, client := range clients {
		group.Go(func() {
			due := time.Now().Add(*interval * time.Duration(i) / time.Duration(len(clients)))
			for ; running.Err() == nil; due = due.Add(*interval) {
				// A late producer skips turns, so that it does not exceed the rate later.
				for *interval > 0 && time.Until(due) < 0 {
					due = due.Add(*interval)
				}
				time.Sleep(time.Until(due))
				samples[i] = append(samples[i], transact(ctx, client))
			}
		})
	}
	time.Sleep(*warmUp)
	start, brokerCPU, clientCPU := time.Now(), cputime.Of(*brokerPid), cputime.Of(os.Getpid())
	time.Sleep(*duration)
	end, brokerCPU, clientCPU := time.Now(), cputime.Of(*brokerPid)-brokerCPU, cputime.Of(os.Getpid())-clientCPU
	stop()
	group.Wait()

	all := slices.Concat(samples...)
	verify(ctx, (len(clients)+len(all))*recordsPerTransaction)
	var commits, wholes []time.Duration
	for _, s := range all {
		if s.end.After(start) && s.end.Before(end) {
			commits, wholes = append(commits, s.commit), append(wholes, s.whole)
		}
	}
	count := float64(len(commits))
	if count == 0 {
		log.Fatal("no transaction ended during the measurement")
	}
	fmt.Printf("| %s | %d | %.0f | %s | %s | %.0f | %.0f |\n", *name, *producers, count/end.Sub(start).Seconds(),
		percentiles(commits), percentiles(wholes), brokerCPU.Seconds()*1e6/count, clientCPU.Seconds()*1e6/count)
}
