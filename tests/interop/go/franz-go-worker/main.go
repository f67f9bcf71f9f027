// A worker of the trial key-order. Arguments: the brokers, and the name of both topic and group.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.ShareGroup(os.Args[2]),
		kgo.ConsumeTopics(os.Args[2]),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)
	if err != nil {
		log.Fatal(err)
	}
	for {
		fetches := client.PollFetches(context.Background())
		fetches.EachError(func(topic string, partition int32, err error) { log.Print(topic, "/", partition, ": ", err) })
		fetches.EachRecord(func(job *kgo.Record) {
			fmt.Println(time.Now().UnixMicro(), string(job.Key), job.Offset, string(job.Value))
			if job.Offset%10 == 0 && job.DeliveryCount() == 1 {
				job.Ack(kgo.AckRelease)
			} else {
				job.Ack(kgo.AckAccept)
			}
		})
	}
}
