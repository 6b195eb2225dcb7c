// Workloads that write and read records.
package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"weir/tests/clients/cputime"
)

type requestCounter struct{ atomic.Int64 }

func (counter *requestCounter) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Produce.Int16() {
		counter.Add(1)
	}
}

func megabytesPerSecond(records int, start time.Time) float64 {
	return float64(records) * float64(*recordBytes) / 1e6 / time.Since(start).Seconds()
}

// Writes at full speed: a number of records, or for a number of seconds.
func produce(ctx context.Context) figures {
	var requests requestCounter
	client, value, start, sent := connect(kgo.WithHooks(&requests)), make([]byte, *recordBytes), time.Now(), 0
	for ; sent < *count || time.Since(start).Seconds() < *seconds; sent++ {
		client.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
	return figures{"mb_per_s": megabytesPerSecond(sent, start), "requests": float64(requests.Load())}
}

// Reads a number of records, at full speed or at a rate.
func consume(ctx context.Context) figures {
	client, start, received := connect(kgo.ConsumeTopics(*topic), kgo.FetchMaxPartitionBytes(8<<20)), time.Now(), 0
	for received < *count {
		fetches := client.PollFetches(ctx)
		check(fetches.Err())
		received += fetches.NumRecords()
		if *rate > 0 {
			time.Sleep(time.Until(dueTime(start, received)))
		}
	}
	return figures{"mb_per_s": megabytesPerSecond(received, start)}
}

func dueTime(start time.Time, record int) time.Time {
	return start.Add(time.Duration(record) * time.Second / time.Duration(*rate))
}

func scheduledRecords() int { return int(float64(*rate) * *seconds) }

// Writes at a fixed rate until the time is over or SIGINT arrives. Each record holds the time at which it was due, so
// that a blocked client does not hide latency.
func produceOnSchedule(ctx context.Context, client *kgo.Client, acknowledged func(*kgo.Record)) {
	running, stop := signal.NotifyContext(ctx, os.Interrupt)
	defer stop()
	start := time.Now()
	for i := 0; i < scheduledRecords() && running.Err() == nil; i++ {
		due := dueTime(start, i)
		time.Sleep(time.Until(due))
		value := make([]byte, *recordBytes)
		binary.BigEndian.PutUint64(value, uint64(due.UnixNano()))
		client.Produce(ctx, &kgo.Record{Value: value}, func(record *kgo.Record, err error) {
			check(err)
			acknowledged(record)
		})
	}
	check(client.Flush(ctx))
}

func age(record *kgo.Record) time.Duration {
	return time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(record.Value))))
}

// The first fifth is left out, because the clients connect during it.
func percentiles(times []time.Duration) figures {
	times = times[len(times)/5:]
	slices.Sort(times)
	at := func(perMille int) float64 { return times[(len(times)-1)*perMille/1000].Seconds() * 1e3 }
	return figures{"p50_ms": at(500), "p99_ms": at(990), "p999_ms": at(999), "max_ms": at(1000)}
}

// The time until a record is acknowledged. The client runs one callback at a time.
func steady(ctx context.Context) figures {
	var times []time.Duration
	produceOnSchedule(ctx, connectWithShortRetries(), func(record *kgo.Record) { times = append(times, age(record)) })
	return percentiles(times)
}

// The time until a record is consumed. The topic must be empty.
func endToEnd(ctx context.Context) figures {
	consumer := connect(kgo.ConsumeTopics(*topic), kgo.FetchMaxWait(500*time.Millisecond))
	go produceOnSchedule(ctx, connectWithShortRetries(), func(*kgo.Record) {})
	var times []time.Duration
	for len(times) < scheduledRecords() {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) { times = append(times, age(record)) })
	}
	return percentiles(times)
}

// Twenty groups read a new topic. The broker's CPU time is that of the last of three equal periods.
func groups(ctx context.Context) figures {
	const groupCount, periods = 20, 3
	var received, assigned atomic.Int64
	for member := range *count {
		var hasPartitions atomic.Bool
		client := connect(kgo.ConsumeTopics(*topic), kgo.ConsumerGroup(fmt.Sprint(*topic, member%groupCount)),
			kgo.Balancers(kgo.RangeBalancer()), kgo.FetchMaxWait(500*time.Millisecond), kgo.ConnIdleTimeout(10*time.Minute),
			kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
				if !hasPartitions.Swap(true) {
					assigned.Add(1)
				}
			}))
		check(client.Ping(ctx))
		go func() {
			for ctx.Err() == nil {
				received.Add(int64(client.PollFetches(ctx).NumRecords()))
			}
		}()
	}
	waitUntil(ctx, func() bool { return assigned.Load() == int64(*count) })
	producer := connect()
	var before time.Duration
	for period := 1; period <= periods; period++ {
		before = cputime.Of(*brokerPid)
		produceOnSchedule(ctx, producer, func(*kgo.Record) {})
		waitUntil(ctx, func() bool { return received.Load() >= int64(period*groupCount*scheduledRecords()) })
	}
	files, err := os.ReadDir("/proc/self/fd")
	check(err)
	return figures{"period_cpu_s": (cputime.Of(*brokerPid) - before).Seconds(), "open_files": float64(len(files))}
}
