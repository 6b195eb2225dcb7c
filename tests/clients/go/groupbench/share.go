// The share group. Its members read a backlog of 100-byte records in 8 partitions. Each ShareFetch accepts the records
// of the previous one, as Kafka's Java consumer does by default. A record counts when the broker has confirmed that.
//
// A new group takes over before the backlog runs out. The time that it needs to form is not measured.

package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sharePartitions = 8
	recordBytes     = 100
	accept          = 1
	// Shorter than a session, so that the members need no heartbeats while they read.
	groupLifetime = 20 * time.Second
)

// The values of max.poll.records and share.acquire.mode.
type fetchSize struct {
	name    string
	records int32
	mode    int8
}

type shareMember struct {
	*connection
	group, id string
	epoch     int32
	assigned  kmsg.ShareFetchRequestTopic
}

// Creates a group that starts at the first record.
func createShareGroup() string {
	admin, group := connect(), fmt.Sprint("group-", time.Now().UnixMilli())
	defer admin.Close()
	offsets := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: *topic}
	for index := range int32(sharePartitions) {
		offsets.Partitions = append(offsets.Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: index})
	}
	request := kmsg.AlterShareGroupOffsetsRequest{GroupID: group}
	request.Topics = append(request.Topics, offsets)
	for retry := true; retry; {
		response := admin.call(&request).(*kmsg.AlterShareGroupOffsetsResponse)
		if retry = mustRetry(response.ErrorCode); !retry {
			for _, partition := range response.Topics[0].Partitions {
				retry = retry || mustRetry(partition.ErrorCode)
			}
		}
	}
	return group
}

// Returns true if the member has partitions and its epoch is unchanged.
func (m *shareMember) heartbeat(epoch int32) bool {
	response := m.call(&kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: m.id, MemberEpoch: epoch,
		SubscribedTopicNames: []string{*topic}}).(*kmsg.ShareGroupHeartbeatResponse)
	checkCode(response.ErrorCode)
	m.epoch = response.MemberEpoch
	if response.Assignment == nil || len(response.Assignment.TopicPartitions) == 0 {
		return false
	}
	assigned := response.Assignment.TopicPartitions[0]
	m.assigned = kmsg.ShareFetchRequestTopic{TopicID: assigned.TopicID}
	for _, index := range assigned.Partitions {
		m.assigned.Partitions = append(m.assigned.Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: index})
	}
	return m.epoch == epoch
}

func joinShareGroup() []*shareMember {
	group, all := createShareGroup(), make([]*shareMember, *members)
	for i := range all {
		all[i] = &shareMember{connection: connect(), group: group, id: fmt.Sprint("member-", i)}
	}
	for stable := false; !stable; {
		stable = true
		for _, member := range all {
			stable = member.heartbeat(member.epoch) && stable
		}
	}
	return all
}

// Fetches and accepts records until `report`, which gets the number of confirmed records, returns false.
func (m *shareMember) consume(size fetchSize, report func(int64) bool) {
	request := kmsg.ShareFetchRequest{GroupID: &m.group, MemberID: &m.id, MaxWaitMillis: 500, MinBytes: 1,
		MaxBytes: int32(*fetchKiB << 10), MaxRecords: size.records, BatchSize: size.records, ShareAcquireMode: size.mode,
		Topics: []kmsg.ShareFetchRequestTopic{m.assigned}}
	for held, confirmed := int64(0), int64(0); report(confirmed); request.ShareSessionEpoch++ {
		response := m.call(&request).(*kmsg.ShareFetchResponse)
		checkCode(response.ErrorCode)
		confirmed, held, request.Topics[0].Partitions = held, 0, nil
		for _, fetched := range response.Topics {
			for _, partition := range fetched.Partitions {
				accepted, count := acceptAll(partition)
				request.Topics[0].Partitions = append(request.Topics[0].Partitions, accepted)
				held += count
			}
		}
	}
}

func acceptAll(fetched kmsg.ShareFetchResponseTopicPartition) (next kmsg.ShareFetchRequestTopicPartition, count int64) {
	checkCode(fetched.ErrorCode)
	checkCode(fetched.AcknowledgeErrorCode)
	next.Partition = fetched.Partition
	for _, acquired := range fetched.AcquiredRecords {
		if acquired.DeliveryCount != 1 {
			log.Fatalf("offset %d was delivered again", acquired.FirstOffset)
		}
		count += acquired.LastOffset - acquired.FirstOffset + 1
		next.AcknowledgementBatches = append(next.AcknowledgementBatches,
			kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: acquired.FirstOffset, LastOffset: acquired.LastOffset, AcknowledgeTypes: []int8{accept}})
	}
	if int64(len(fetched.Records)) < count*recordBytes {
		log.Fatalf("%d records were acquired, but only %d bytes arrived", count, len(fetched.Records))
	}
	return next, count
}

// Runs one group after the other until they have read for the given time.
func consumeFor(total time.Duration, size fetchSize) (used usage) {
	for used.elapsed < total {
		all := joinShareGroup()
		var readers sync.WaitGroup
		var confirmed atomic.Int64
		used.measure(func() int64 {
			reading, stop := context.WithTimeout(context.Background(), min(total-used.elapsed, groupLifetime))
			defer stop()
			report := func(count int64) bool {
				if confirmed.Add(count) >= *records*9/10 {
					stop()
				}
				return reading.Err() == nil
			}
			for _, member := range all {
				readers.Go(func() { member.consume(size, report) })
			}
			<-reading.Done()
			return confirmed.Load()
		})
		readers.Wait()
		for _, member := range all {
			member.heartbeat(-1)
			check(member.Close())
		}
	}
	return used
}

func runShare(client *kgo.Client) {
	createTopic(client, sharePartitions)
	ctx, value := context.Background(), make([]byte, recordBytes)
	for range *records {
		client.Produce(ctx, &kgo.Record{Topic: *topic, Value: value}, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(ctx))
	for _, size := range []fetchSize{{"500", 500, 0}, {"10", 10, 1}} {
		used := consumeFor(*duration, size)
		fmt.Printf("| %s | %d | %s | %.0f | %.0f | %.0f |\n", *name, *members, size.name, used.count/used.elapsed.Seconds(),
			used.brokerCPU.Seconds()*1e9/used.count, used.clientCPU.Seconds()*1e9/used.count)
	}
}
