// franz-go copies a topic in transactions, and aborts some of them. It ends at an error after which it cannot abort.
package main

import (
	"context"
	"log"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	recordsMax = 10
	aborted    = 0.3
	// So long a transaction is kept open: what goes wrong is to meet one.
	open = 100 * time.Millisecond
)

func main() {
	brokers, source, output, group, transactionalID := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	session, err := kgo.NewGroupTransactSession(
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.TransactionalID(transactionalID),
		kgo.ConsumerGroup(group),
		kgo.ConsumeTopics(source),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.SessionTimeout(6*time.Second),
		kgo.HeartbeatInterval(time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, nil)),
	)
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	// Otherwise what the one before has left open is aborted only with the first record, which waits for the offsets in it.
	if _, _, err := session.Client().ProducerID(ctx); err != nil {
		log.Fatal("starting: ", err)
	}
	for {
		fetches := session.PollRecords(ctx, recordsMax)
		fetches.EachError(func(_ string, _ int32, err error) { log.Print("reading: ", err) })
		if fetches.NumRecords() == 0 {
			continue
		}
		if err := copyAll(ctx, session, fetches.Records(), output); err != nil {
			log.Fatal("giving up: ", err)
		}
	}
}

// The session commits the offsets, or goes back to them.
func copyAll(ctx context.Context, session *kgo.GroupTransactSession, taken []*kgo.Record, output string) error {
	if err := session.Begin(); err != nil {
		return err
	}
	var copies []*kgo.Record
	for _, record := range taken {
		copies = append(copies, &kgo.Record{Topic: output, Partition: record.Partition, Key: record.Key, Value: record.Value})
	}
	failure := session.ProduceSync(ctx, copies...).FirstErr()
	if failure != nil {
		log.Print("aborting: ", failure)
	}
	time.Sleep(open)
	_, err := session.End(ctx, kgo.TransactionEndTry(failure == nil && rand.Float64() >= aborted))
	return err
}
