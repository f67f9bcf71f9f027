// The serializers of confluent-kafka-go. serializers.py describes the commands, and generates Order.
package main

import (
	"bufio"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
)

// The serializers for Avro and JSON derive their schemas from these types.
type (
	order struct {
		Labels map[string]string `avro:"labels" json:"labels"`
		Lines  []line            `avro:"lines" json:"lines"`
		Placed string            `avro:"placed" json:"placed"`
	}
	line struct {
		Item  string `avro:"item" json:"item"`
		Price money  `avro:"price" json:"price"`
	}
	money struct {
		Currency string `avro:"currency" json:"currency"`
		Cents    int32  `avro:"cents" json:"cents"`
	}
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

func main() {
	client := must(schemaregistry.NewClient(schemaregistry.NewConfig(os.Args[1])))
	validating := jsonschema.NewDeserializerConfig()
	validating.EnableValidation = true
	writers := map[string]serde.Serializer{
		"avro":     must(avrov2.NewSerializer(client, serde.ValueSerde, avrov2.NewSerializerConfig())),
		"json":     must(jsonschema.NewSerializer(client, serde.ValueSerde, jsonschema.NewSerializerConfig())),
		"protobuf": must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig())),
	}
	readers := map[string]serde.Deserializer{
		"avro":     must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig())),
		"json":     must(jsonschema.NewDeserializer(client, serde.ValueSerde, validating)),
		"protobuf": must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig())),
	}
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		words := strings.SplitN(input.Text(), " ", 4)
		verb, format, topic, data := words[0], words[1], words[2], words[3]
		var value any = &order{}
		if format == "protobuf" {
			value = &Order{}
		}
		if verb == "write" {
			check(json.Unmarshal([]byte(data), value))
			fmt.Printf("%x\n", must(writers[format].Serialize(topic, value)))
		} else {
			check(readers[format].DeserializeInto(topic, must(hex.DecodeString(data)), value))
			fmt.Printf("%s\n", must(json.Marshal(value)))
		}
	}
}

func (o *Order) MarshalJSON() ([]byte, error)    { return protojson.Marshal(o) }
func (o *Order) UnmarshalJSON(text []byte) error { return protojson.Unmarshal(text, o) }
