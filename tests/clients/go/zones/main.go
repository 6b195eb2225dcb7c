// The clients of one of the three zones of tests/bench/zones.py. Five idempotent producers write full batches to all
// partitions at a fixed rate, and a consumer reads a third of the partitions. It fails if a record is lost, repeated or
// reordered. Latencies count from the time at which a batch was due.
package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"log"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const zones, partitions, producers, recordBytes = 3, 12, 5, 1000

var (
	bootstrap = flag.String("bootstrap", "", "host:port of a broker")
	topic     = flag.String("topic", "", "an empty topic with 12 partitions")
	zone      = flag.Int("zone", 1, "1, 2 or 3")
	rack      = flag.String("rack", "", "the consumer's client.rack")
	batchKiB  = flag.Int("batch", 16, "the size of a batch in KiB")
	megabytes = flag.Float64("mb", 10, "megabytes per second of all zones")
	seconds   = flag.Float64("seconds", 10, "the duration")
)

type written struct{ bytes, batches atomic.Int64 }

func (w *written) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, _ int32, batch kgo.ProduceBatchMetrics) {
	w.bytes.Add(int64(batch.CompressedBytes))
	w.batches.Add(1)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(*bootstrap), kgo.DisableClientMetrics())...)
	check(err)
	return client
}

func ageMs(record *kgo.Record) float64 {
	return float64(time.Now().UnixMicro()-int64(binary.BigEndian.Uint64(record.Value[8:]))) / 1000
}

func produce(ctx context.Context, batches int, counts *written) (latencies []float64) {
	var clients [producers]*kgo.Client
	for at := range clients {
		clients[at] = connect(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerBatchMaxBytes(int32(*batchKiB<<10)), kgo.ProducerLinger(5*time.Millisecond), kgo.WithHooks(counts))
	}
	var mutex sync.Mutex
	var sent [producers][partitions]uint32
	began := time.Now()
	for batch := range batches {
		due := began.Add(time.Duration(*seconds * 1e9 * (float64(batch) + float64(*zone)/zones) / float64(batches)))
		values := make([]byte, *batchKiB*recordBytes)
		time.Sleep(time.Until(due))
		producer, partition := batch%producers, (batch+*zone)%partitions
		for at := range *batchKiB {
			value := values[at*recordBytes:][:recordBytes]
			value[0] = byte(*zone*producers + producer)
			binary.BigEndian.PutUint32(value[4:], sent[producer][partition])
			binary.BigEndian.PutUint64(value[8:], uint64(due.UnixMicro()))
			sent[producer][partition]++
			record := &kgo.Record{Topic: *topic, Partition: int32(partition), Value: value}
			clients[producer].Produce(ctx, record, func(record *kgo.Record, err error) {
				check(err)
				if at == 0 {
					mutex.Lock()
					defer mutex.Unlock()
					latencies = append(latencies, ageMs(record))
				}
			})
		}
	}
	for _, client := range clients {
		check(client.Flush(ctx))
	}
	return latencies
}

func consume(ctx context.Context, records int) (latencies []float64) {
	offsets := map[int32]kgo.Offset{}
	for at := range partitions / zones {
		offsets[int32((*zone-1)*partitions/zones+at)] = kgo.NewOffset().At(0)
	}
	client := connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: offsets}), kgo.Rack(*rack),
		kgo.FetchMaxWait(500*time.Millisecond))
	var next [256][partitions]uint32
	for records > 0 {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			expected, found := &next[record.Value[0]][record.Partition], binary.BigEndian.Uint32(record.Value[4:])
			if found != *expected {
				log.Fatalf("partition %d, offset %d: record %d instead of %d", record.Partition, record.Offset, found, *expected)
			}
			*expected++
			records--
			if int(found)%*batchKiB == 0 {
				latencies = append(latencies, ageMs(record))
			}
		})
	}
	return latencies
}

func main() {
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(*seconds+120)*time.Second)
	defer cancel()
	batches := max(1, int(*megabytes*1e6**seconds)/zones/(*batchKiB*recordBytes)/partitions) * partitions
	consumed := make(chan []float64)
	go func() { consumed <- consume(ctx, batches**batchKiB) }()
	var counts written
	result := map[string]any{"produce_ms": produce(ctx, batches, &counts), "consume_ms": <-consumed}
	result["bytes"], result["batches"] = counts.bytes.Load(), counts.batches.Load()
	check(json.NewEncoder(os.Stdout).Encode(result))
}
