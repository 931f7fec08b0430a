// Usage: confluent-go URL FORMAT [HEX...]. Reads the given records of the topic FORMAT with Confluent's deserializer,
// then writes the same order and prints its record in hex. The subject must exist.
package main

import (
	"encoding/hex"
	"fmt"
	"io"
	"log"
	"os"
	"reflect"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type money struct {
	Units int32 `avro:"units" json:"units"`
}

type order struct {
	Total money `avro:"total" json:"total"`
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// Each user gets its own client, so that no cache hides a request.
func client() schemaregistry.Client {
	return must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1])))
}

// The descriptors are read from standard input, in the text format.
func protobufOrder() *dynamicpb.Message {
	var files descriptorpb.FileDescriptorSet
	check(prototext.Unmarshal(must(io.ReadAll(os.Stdin)), &files))
	found := must(must(protodesc.NewFiles(&files)).FindDescriptorByName("shop.Order"))
	message := dynamicpb.NewMessage(found.(protoreflect.MessageDescriptor))
	check(prototext.Unmarshal([]byte("total { units: 12 }"), message))
	return message
}

func main() {
	format := os.Args[2]
	var writer serde.Serializer
	var base *serde.BaseSerializer
	var reader serde.Deserializer
	var value any = &order{money{12}}
	empty, equal := func() any { return &order{} }, reflect.DeepEqual
	latest := serde.SerializerConfig{UseSchemaID: -1, UseLatestVersion: true}
	switch format {
	case "Avro":
		s := must(avrov2.NewSerializer(client(), serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: latest}))
		writer, base = s, &s.BaseSerializer
		reader = must(avrov2.NewDeserializer(client(), serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "Json":
		config := &jsonschema.SerializerConfig{SerializerConfig: latest, EnableValidation: true}
		s := must(jsonschema.NewSerializer(client(), serde.ValueSerde, config))
		writer, base = s, &s.BaseSerializer
		reader = must(jsonschema.NewDeserializer(client(), serde.ValueSerde, &jsonschema.DeserializerConfig{EnableValidation: true}))
	case "Protobuf":
		// It registers its own spelling of both files.
		s := must(protobuf.NewSerializer(client(), serde.ValueSerde, protobuf.NewSerializerConfig()))
		writer, base = s, &s.BaseSerializer
		reader = must(protobuf.NewDeserializer(client(), serde.ValueSerde, protobuf.NewDeserializerConfig()))
		message := protobufOrder()
		value, empty = message, func() any { return message.New().Interface() }
		equal = func(a, b any) bool { return proto.Equal(a.(proto.Message), b.(proto.Message)) }
	default:
		log.Fatalf("unknown format %q", format)
	}
	read := func(headers []kafka.Header, record []byte) {
		result := empty()
		check(reader.DeserializeWithHeadersInto(format, headers, record, result))
		if !equal(result, value) {
			log.Fatalf("read %v, expected %v", result, value)
		}
	}
	for _, record := range os.Args[3:] {
		read(nil, must(hex.DecodeString(record)))
	}
	fmt.Printf("%x\n", must(writer.Serialize(format, value)))

	base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	headers, record, err := writer.SerializeWithHeaders(format, value)
	check(err)
	read(headers, record)
}
