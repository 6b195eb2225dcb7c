// Runs the share consumer commands of tests/clients/README.md with franz-go.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

type member struct {
	client *kgo.Client
	held   []*kgo.Record
	// The client reports the results of acknowledgements on another goroutine.
	mutex  sync.Mutex
	ackErr error
}

var (
	ctx      = context.Background()
	members  = map[string]*member{}
	statuses = map[string]kgo.AckStatus{
		"accept": kgo.AckAccept, "release": kgo.AckRelease, "reject": kgo.AckReject, "renew": kgo.AckRenew,
	}
)

func join(name, topic string) (err error) {
	m := &member{}
	members[name] = m
	m.client, err = kgo.NewClient(kgo.SeedBrokers(os.Args[1]), kgo.ShareGroup(topic), kgo.ConsumeTopics(topic),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.FetchMaxWait(50*time.Millisecond), kgo.ShareAckCallback(m.acknowledged))
	return err
}

func (m *member) acknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	for _, result := range results {
		m.ackErr = errors.Join(m.ackErr, result.Err)
	}
}

// The client reports errors while the node restarts, and recovers from them.
func (m *member) poll() string {
	for m.held = nil; len(m.held) == 0; {
		fetches := m.client.PollFetches(ctx)
		fetches.EachError(func(_ string, _ int32, err error) { fmt.Fprintln(os.Stderr, err) })
		m.held = fetches.Records()
	}
	var deliveries []string
	for _, record := range m.held {
		deliveries = append(deliveries, fmt.Sprintf("%s:%d", record.Value, record.DeliveryCount()))
	}
	return strings.Join(deliveries, " ")
}

func (m *member) acknowledge(status kgo.AckStatus) error {
	m.client.MarkAcks(status, m.held...)
	err := m.client.FlushAcks(ctx)
	m.mutex.Lock()
	defer m.mutex.Unlock()
	return errors.Join(err, m.ackErr)
}

func run(words []string) (string, error) {
	m := members[words[1]]
	switch words[0] {
	case "join":
		return "", join(words[1], words[2])
	case "poll":
		return m.poll(), nil
	case "close":
		m.client.Close()
		return "", nil
	case "accept", "release", "reject", "renew":
		return "", m.acknowledge(statuses[words[0]])
	}
	return "", fmt.Errorf("unknown command %s", words[0])
}

func main() {
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		if result, err := run(strings.Fields(commands.Text())); err != nil {
			fmt.Println("error", strings.ReplaceAll(err.Error(), "\n", " "))
		} else {
			fmt.Println("ok", result)
		}
	}
}
