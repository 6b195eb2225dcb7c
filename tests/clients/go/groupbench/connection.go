// A connection that has one request in flight and reuses its buffer.

package main

import (
	"encoding/binary"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sizeBytes = 4
	// The size, the correlation id and an empty list of tagged fields.
	headerBytes = sizeBytes + 5
	retryWait   = 100 * time.Millisecond
)

var formatter = kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench"))

type connection struct {
	net.Conn
	buffer []byte
}

func connect() *connection {
	socket, err := net.Dial("tcp", *bootstrap)
	check(err)
	return &connection{Conn: socket}
}

// Sends a request in its newest version. The records of the response are valid until the next call.
func (c *connection) call(request kmsg.Request) kmsg.Response {
	request.SetVersion(request.MaxVersion())
	c.buffer = formatter.AppendRequest(c.buffer[:0], request, 0)
	_, err := c.Write(c.buffer)
	check(err)
	read, err := io.ReadAtLeast(c, c.buffer[:cap(c.buffer)], sizeBytes)
	check(err)
	size := sizeBytes + int(binary.BigEndian.Uint32(c.buffer))
	c.buffer = slices.Grow(c.buffer[:read], size-read)[:size]
	_, err = io.ReadFull(c, c.buffer[read:])
	check(err)
	response := request.ResponseKind()
	check(response.ReadFrom(c.buffer[headerBytes:]))
	return response
}

func checkCode(code int16) {
	check(kerr.ErrorForCode(code))
}

// Waits and returns true after a retriable error, such as that of a loading coordinator.
func mustRetry(code int16) bool {
	if kerr.IsRetriable(kerr.ErrorForCode(code)) {
		time.Sleep(retryWait)
		return true
	}
	checkCode(code)
	return false
}
