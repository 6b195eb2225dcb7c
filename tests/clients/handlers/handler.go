// Lambda handlers on AWS's runtime for Go. The argument selects one: fields, empty or latency.
package main

import (
	"encoding/base64"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-lambda-go/events"
	"github.com/aws/aws-lambda-go/lambda"
	"github.com/aws/aws-lambda-go/lambdacontext"
)

func text(encoded string) string {
	if encoded == "" {
		return "null"
	}
	decoded, err := base64.StdEncoding.DecodeString(encoded)
	if err != nil {
		panic(err)
	}
	return string(decoded)
}

func fields(event events.KafkaEvent) {
	for _, batch := range event.Records {
		for _, it := range batch {
			var headers []byte
			for _, header := range it.Headers {
				headers = append(headers, header["h"]...)
			}
			fmt.Printf("SEEN %s %d %s %s [%x] %s\n", lambdacontext.FunctionName, it.Offset, text(it.Key), text(it.Value), headers, it.TimestampType)
		}
	}
}

// Prints the nanoseconds since the time in each value.
func latency(event events.KafkaEvent) error {
	now := time.Now().UnixNano()
	for _, batch := range event.Records {
		for _, it := range batch {
			sent, err := strconv.ParseInt(strings.TrimSpace(text(it.Value)), 10, 64)
			if err != nil {
				return err
			}
			fmt.Println(now - sent)
		}
	}
	return nil
}

func main() {
	lambda.Start(map[string]any{"fields": fields, "empty": func() {}, "latency": latency}[os.Args[1]])
}
