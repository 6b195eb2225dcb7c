package main

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

type saramaClient target

func init() { sarama.Logger = log.Default() }

func (c saramaClient) config() *sarama.Config {
	config := sarama.NewConfig()
	config.Net.TLS.Enable = true
	config.Net.TLS.Config = c.tls
	config.Net.SASL.Enable = true
	config.Net.SASL.Mechanism = sarama.SASLTypeSCRAMSHA512
	config.Net.SASL.User = c.user
	config.Net.SASL.Password = c.password
	config.Net.SASL.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient { return &scramClient{} }
	return config
}

func (c saramaClient) producer(acknowledged func([]byte)) sender {
	config := c.config()
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Partitioner = sarama.NewManualPartitioner
	config.Producer.Return.Successes = true
	config.Producer.Retry.Max = 1000
	config.Producer.Retry.Backoff = 250 * time.Millisecond
	config.Metadata.Retry.Max = 1000
	producer, err := sarama.NewAsyncProducer(c.bootstrap, config)
	check(err)
	go func() { check(<-producer.Errors()) }()
	go func() {
		for message := range producer.Successes() {
			acknowledged(message.Value.(sarama.ByteEncoder))
		}
	}()
	return func(partition int32, value []byte) {
		producer.Input() <- &sarama.ProducerMessage{Topic: c.topic, Partition: partition, Value: sarama.ByteEncoder(value)}
	}
}

func (c saramaClient) consume(group, protocol string) {
	config := c.config()
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	consumer, err := sarama.NewConsumerGroup(c.bootstrap, group, config)
	check(err)
	// Each call is one session in the group.
	for {
		if err := consumer.Consume(context.Background(), []string{c.topic}, printer(protocol)); err != nil {
			log.Println(err)
			time.Sleep(time.Second)
		}
	}
}

type printer string

func (printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Println(p, string(message.Value))
		session.MarkMessage(message, "")
	}
	return nil
}

type scramClient struct{ *scram.ClientConversation }

func (s *scramClient) Begin(user, password, authorizationID string) error {
	client, err := scram.SHA512.NewClient(user, password, authorizationID)
	if err == nil {
		s.ClientConversation = client.NewConversation()
	}
	return err
}
