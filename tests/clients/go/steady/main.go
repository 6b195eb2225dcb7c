// The steady load of tests/clients/README.md. The first argument selects franz-go or sarama.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"
)

const commitInterval = 500 * time.Millisecond

type target struct {
	bootstrap             []string
	user, password, topic string
	tls                   *tls.Config
}

type sender func(partition int32, value []byte)

type library interface {
	producer(acknowledged func(value []byte)) sender
	consume(group, protocol string)
}

func check(err error) {
	if err != nil {
		fmt.Println("failed", err)
		os.Exit(1)
	}
}

func produce(client library) {
	ended := make(chan error, 1)
	go func() {
		_, err := io.ReadAll(os.Stdin)
		ended <- err
	}()
	var pending sync.WaitGroup
	send := client.producer(func(value []byte) {
		fmt.Println("acknowledged", string(value))
		pending.Done()
	})
	for number := int32(0); len(ended) == 0; number++ {
		pending.Add(1)
		send(number%3, fmt.Appendf(nil, "record %d", number))
		time.Sleep(100 * time.Millisecond)
	}
	check(<-ended)
	pending.Wait()
	fmt.Println("flushed")
}

func main() {
	authorities, err := os.ReadFile(os.Args[3])
	check(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authorities)
	to := target{bootstrap: strings.Split(os.Args[2], ","), user: os.Args[4], password: os.Args[5], topic: os.Args[6], tls: &tls.Config{RootCAs: roots}}
	client := map[string]library{"franz-go": franzClient(to), "sarama": saramaClient(to)}[os.Args[1]]
	for _, protocol := range os.Args[7:] {
		go client.consume(to.topic+"-"+protocol, protocol)
	}
	produce(client)
	select {}
}
