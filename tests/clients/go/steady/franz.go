package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type franzClient target

func (c franzClient) connect(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(c.bootstrap...),
		kgo.DialTLSConfig(c.tls),
		kgo.SASL(scram.Auth{User: c.user, Pass: c.password}.AsSha512Mechanism()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	)...)
	check(err)
	return client
}

func (c franzClient) producer(acknowledged func([]byte)) sender {
	client := c.connect(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return func(partition int32, value []byte) {
		record := &kgo.Record{Topic: c.topic, Partition: partition, Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			check(err)
			acknowledged(value)
		})
	}
}

// commit reads nothing, so no failed fetch makes the client refresh its metadata.
func (c franzClient) commit(group string) {
	// Later versions of OffsetCommit need the id of the topic.
	client := c.connect(kgo.MaxVersions(kversion.V3_5_0()))
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	partitions := []kmsg.OffsetCommitRequestTopicPartition{kmsg.NewOffsetCommitRequestTopicPartition()}
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: c.topic, Partitions: partitions}}
	for range time.Tick(commitInterval) {
		response, err := request.RequestWith(context.Background(), client)
		if err == nil && response.Topics[0].Partitions[0].ErrorCode == 0 {
			fmt.Println("committed")
		}
	}
}

func (c franzClient) consume(group, protocol string) {
	if protocol == "commits" {
		c.commit(group)
		return
	}
	options := []kgo.Opt{
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(c.topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()),
		kgo.AutoCommitInterval(commitInterval),
	}
	if protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer(), kgo.Balancers(kgo.StickyBalancer()))
	}
	if protocol == "share" {
		options = []kgo.Opt{kgo.ShareGroup(group), kgo.ConsumeTopics(c.topic)}
	}
	client := c.connect(options...)
	for {
		fetches := client.PollFetches(context.Background())
		// The client reports a lost group session and a truncation here, and continues.
		fetches.EachError(func(_ string, _ int32, err error) { log.Println(protocol, err) })
		fetches.EachRecord(func(record *kgo.Record) { fmt.Println(protocol, string(record.Value)) })
	}
}
