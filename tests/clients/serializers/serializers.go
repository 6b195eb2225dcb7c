// Confluent's serializers for Go. tests/clients/README.md describes the arguments and the lines.
package main

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type order struct {
	ID       int `avro:"id" json:"id"`
	Customer struct {
		Name string `avro:"name" json:"name"`
	} `avro:"customer" json:"customer"`
	Created string            `avro:"created" json:"created"`
	Tags    map[string]string `avro:"tags" json:"tags"`
}

// The part of schemas.json for one format.
type format struct {
	Reference       string
	Customer, Order json.RawMessage
}

var (
	client     schemaregistry.Client
	schemas    map[string]json.RawMessage
	protoOrder protoreflect.MessageType
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func formatOf(topic string) (found format) {
	check(json.Unmarshal(schemas[topic], &found))
	return found
}

func loadProtobuf() {
	files := formatOf("PROTOBUF")
	for _, text := range []json.RawMessage{files.Customer, files.Order} {
		var file descriptorpb.FileDescriptorProto
		check(protojson.Unmarshal(text, &file))
		check(protoregistry.GlobalFiles.RegisterFile(must(protodesc.NewFile(&file, protoregistry.GlobalFiles))))
	}
	found := must(protoregistry.GlobalFiles.FindDescriptorByName("shop.Order"))
	protoOrder = dynamicpb.NewMessageType(found.(protoreflect.MessageDescriptor))
}

func serialize(topic string, placeID serde.SchemaIDSerializerFunc) ([]kafka.Header, []byte, error) {
	if topic == "PROTOBUF" {
		message := protoOrder.New().Interface()
		check(protojson.Unmarshal(schemas["order"], message))
		serializer := must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		serializer.SchemaIDSerializer = placeID
		return serializer.SerializeWithHeaders(topic, message)
	}
	own := formatOf(topic)
	info := schemaregistry.SchemaInfo{SchemaType: topic, Schema: string(own.Customer)}
	must(client.Register(own.Reference, info, false))
	info.Schema = string(own.Order)
	info.References = []schemaregistry.Reference{{Name: own.Reference, Subject: own.Reference, Version: 1}}
	must(client.Register(topic+"-value", info, false))
	var message order
	check(json.Unmarshal(schemas["order"], &message))
	latest := serde.SerializerConfig{UseSchemaID: -1, UseLatestVersion: true}
	if topic == "AVRO" {
		serializer := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: latest}))
		serializer.SchemaIDSerializer = placeID
		return serializer.SerializeWithHeaders(topic, &message)
	}
	config := &jsonschema.SerializerConfig{SerializerConfig: latest, EnableValidation: true}
	serializer := must(jsonschema.NewSerializer(client, serde.ValueSerde, config))
	serializer.SchemaIDSerializer = placeID
	return serializer.SerializeWithHeaders(topic, &message)
}

// Returns the order as JSON.
func deserialize(topic string, headers []kafka.Header, value []byte) []byte {
	var message order
	switch topic {
	case "PROTOBUF":
		deserializer := must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		check(deserializer.ProtoRegistry.RegisterMessage(protoOrder))
		return must(protojson.Marshal(must(deserializer.DeserializeWithHeaders(topic, headers, value)).(proto.Message)))
	case "AVRO":
		deserializer := must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
		check(deserializer.DeserializeWithHeadersInto(topic, headers, value, &message))
	default:
		config := &jsonschema.DeserializerConfig{EnableValidation: true}
		deserializer := must(jsonschema.NewDeserializer(client, serde.ValueSerde, config))
		check(deserializer.DeserializeWithHeadersInto(topic, headers, value, &message))
	}
	return must(json.Marshal(message))
}

func main() {
	check(json.Unmarshal(must(os.ReadFile(os.Args[1])), &schemas))
	client = must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[2])))
	loadProtobuf()
	if os.Args[3] == "write" {
		for _, topic := range []string{"AVRO", "JSON", "PROTOBUF"} {
			for _, placeID := range []serde.SchemaIDSerializerFunc{serde.PrefixSchemaIDSerializer, serde.HeaderSchemaIDSerializer} {
				headers, value, err := serialize(topic, placeID)
				check(err)
				var header []byte
				if len(headers) > 0 {
					header = headers[0].Value
				}
				fmt.Printf("%s %x %x\n", topic, value, header)
			}
		}
		return
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		var headers []kafka.Header
		if words[2] != "" {
			headers = append(headers, kafka.Header{Key: "__value_schema_id", Value: must(hex.DecodeString(words[2]))})
		}
		fmt.Printf("%s\n", deserialize(words[0], headers, must(hex.DecodeString(words[1]))))
	}
}
