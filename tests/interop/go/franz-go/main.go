// franz-go, written in Go alone.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"ringmain/interop/lines"
)

// Member is a consumer of a group, what the group gave it and how often.
type Member struct {
	client     *kgo.Client
	lock       sync.Mutex
	held       map[int32]bool
	rebalances int
}

// Client keeps producers and members between commands.
type Client struct {
	brokers   string
	producers map[string]*kgo.Client
	members   map[string]*Member
	login     []kgo.Opt
}

var codecs = map[string]kgo.CompressionCodec{
	"none":   kgo.NoCompression(),
	"gzip":   kgo.GzipCompression(),
	"snappy": kgo.SnappyCompression(),
	"lz4":    kgo.Lz4Compression(),
	"zstd":   kgo.ZstdCompression(),
}

func main() {
	client := Client{os.Args[1], map[string]*kgo.Client{}, map[string]*Member{}, nil}
	lines.Serve(client.run)
}

func (c *Client) run(ctx context.Context, command lines.Command, answer lines.Answer) (err error) {
	switch command.Do {
	case "log-in":
		return c.logIn(ctx, command)
	case "produce":
		answer["offsets"], err = c.produce(ctx, command)
	case "read":
		isolation := kgo.ReadUncommitted()
		if command.Committed {
			isolation = kgo.ReadCommitted()
		}
		client, err := c.new(kgo.ConsumeTopics(command.Topics...), kgo.FetchIsolationLevel(isolation))
		if err != nil {
			return err
		}
		defer client.Close()
		answer["records"], err = take(ctx, client, command.Count)
		return err
	case "join":
		return c.join(command)
	case "hold":
		return c.members[command.Member].hold(ctx, answer)
	case "poll":
		answer["records"], err = take(ctx, c.members[command.Member].client, command.Count)
	case "commit":
		return c.members[command.Member].client.CommitUncommittedOffsets(ctx)
	case "leave":
		c.members[command.Member].client.Close()
		delete(c.members, command.Member)
	default:
		return c.administer(ctx, command, answer)
	}
	return err
}

func (c *Client) new(options ...kgo.Opt) (*kgo.Client, error) {
	common := []kgo.Opt{
		kgo.SeedBrokers(strings.Split(c.brokers, ",")...),
		kgo.ClientID("franz-go"),
		// As the manual advises: a node may be killed before its first answer on a connection.
		kgo.AlwaysRetryEOF(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchMaxPartitionBytes(8 << 20),
		kgo.ProducerBatchMaxBytes(8 << 20),
	}
	return kgo.NewClient(slices.Concat(common, c.login, options)...)
}

func (c *Client) logIn(ctx context.Context, command lines.Command) error {
	authority, err := os.ReadFile(command.Authority)
	if err != nil {
		return err
	}
	trusted := x509.NewCertPool()
	trusted.AppendCertsFromPEM(authority)
	known := scram.Auth{User: command.User, Pass: command.Password}
	mechanisms := map[string]sasl.Mechanism{
		"SCRAM-SHA-256": known.AsSha256Mechanism(),
		"SCRAM-SHA-512": known.AsSha512Mechanism(),
		"PLAIN":         plain.Auth{User: command.User, Pass: command.Password}.AsMechanism(),
		"OAUTHBEARER":   oauth.Oauth(func(context.Context) (oauth.Auth, error) { return token(command.Password, command.User) }),
	}
	c.login = []kgo.Opt{kgo.DialTLSConfig(&tls.Config{RootCAs: trusted}), kgo.SASL(mechanisms[command.Mechanism])}
	for _, producer := range c.producers {
		producer.Close()
	}
	clear(c.producers)
	client, err := c.new()
	if err != nil {
		return err
	}
	defer client.Close()
	return client.Ping(ctx)
}

func (c *Client) produce(ctx context.Context, command lines.Command) ([]int64, error) {
	name := fmt.Sprint(command.Codec, command.Idempotent)
	producer := c.producers[name]
	if producer == nil {
		options := []kgo.Opt{
			kgo.ProducerBatchCompression(codecs[command.Codec]),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerLinger(20 * time.Millisecond),
		}
		if !command.Idempotent {
			options = append(options, kgo.DisableIdempotentWrite())
		}
		var err error
		if producer, err = c.new(options...); err != nil {
			return nil, err
		}
		c.producers[name] = producer
	}
	records := make([]*kgo.Record, len(command.Records))
	for place, record := range command.Records {
		records[place] = &kgo.Record{Topic: command.Topic, Partition: record.Partition, Key: record.Key, Value: record.Value}
		if record.Timestamp != nil {
			records[place].Timestamp = time.UnixMilli(*record.Timestamp)
		}
		for _, header := range record.Headers {
			records[place].Headers = append(records[place].Headers, kgo.RecordHeader{Key: header.Name, Value: header.Value})
		}
	}
	if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return nil, err
	}
	offsets := make([]int64, len(records))
	for place, record := range records {
		offsets[place] = record.Offset
	}
	return offsets, nil
}

func take(ctx context.Context, client *kgo.Client, count int) ([]lines.Record, error) {
	records := make([]lines.Record, 0, count)
	for len(records) < count {
		fetches := client.PollRecords(ctx, count-len(records))
		if err := failure(fetches); err != nil {
			return nil, err
		}
		records = append(records, read(fetches)...)
		client.AllowRebalance()
	}
	return records, nil
}

// The first error that ends reading. A member that has not reached its coordinator tells so and joins again by itself, with Kafka too;
// one that a broker has refused is a failure.
func failure(fetches kgo.Fetches) error {
	for _, fetch := range fetches.Errors() {
		var lost *kgo.ErrGroupSession
		var refused *kerr.Error
		if !errors.As(fetch.Err, &lost) || errors.As(fetch.Err, &refused) {
			return fetch.Err
		}
		fmt.Fprintln(os.Stderr, fetch.Err)
	}
	return nil
}

func read(fetches kgo.Fetches) []lines.Record {
	records := make([]lines.Record, 0, fetches.NumRecords())
	fetches.EachRecord(func(record *kgo.Record) {
		timestamp := record.Timestamp.UnixMilli()
		headers := make([]lines.Header, len(record.Headers))
		for place, header := range record.Headers {
			headers[place] = lines.Header{Name: header.Key, Value: header.Value}
		}
		records = append(records, lines.Record{
			Topic:     record.Topic,
			Partition: record.Partition,
			Offset:    record.Offset,
			Key:       record.Key,
			Value:     record.Value,
			Headers:   headers,
			Timestamp: &timestamp,
		})
	})
	return records
}

func (c *Client) join(command lines.Command) error {
	member := &Member{held: map[int32]bool{}}
	// Whoever holds the lock may be in a callback of the client, so nobody holds it while asking the client.
	holds := func(is bool) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
			member.lock.Lock()
			defer member.lock.Unlock()
			if is {
				member.rebalances++
			}
			for _, partition := range topics[command.Topic] {
				if is {
					member.held[partition] = true
				} else {
					delete(member.held, partition)
				}
			}
		}
	}
	balancer := kgo.RangeBalancer()
	if command.Assignor == "cooperative" {
		balancer = kgo.CooperativeStickyBalancer()
	}
	options := []kgo.Opt{
		kgo.ConsumerGroup(command.Group),
		kgo.ConsumeTopics(command.Topic),
		kgo.Balancers(balancer),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(6 * time.Second),
		kgo.HeartbeatInterval(300 * time.Millisecond),
		kgo.OnPartitionsAssigned(holds(true)),
		kgo.OnPartitionsRevoked(holds(false)),
		kgo.OnPartitionsLost(holds(false)),
	}
	if command.Instance != nil {
		// A static member has to be back before its session is over, also on a busy host.
		options = append(options, kgo.SessionTimeout(20*time.Second), kgo.InstanceID(*command.Instance))
	}
	client, err := c.new(options...)
	member.client = client
	c.members[command.Member] = member
	return err
}

func (m *Member) hold(ctx context.Context, answer lines.Answer) error {
	records := []lines.Record{}
	over, cancel := context.WithTimeout(ctx, lines.Moment)
	defer cancel()
	for over.Err() == nil {
		fetches := m.client.PollRecords(over, 1000)
		if err := failure(fetches); err != nil && over.Err() == nil {
			return err
		}
		records = append(records, read(fetches)...)
		if err := m.client.CommitUncommittedOffsets(ctx); err != nil {
			// Whoever has the partitions next reads them again.
			fmt.Fprintln(os.Stderr, err)
		}
		m.client.AllowRebalance()
	}
	m.lock.Lock()
	defer m.lock.Unlock()
	answer["records"] = records
	answer["rebalances"] = m.rebalances
	answer["partitions"] = slices.AppendSeq([]int32{}, maps.Keys(m.held))
	return nil
}

func (c *Client) administer(ctx context.Context, command lines.Command, answer lines.Answer) error {
	client, err := c.new()
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	switch command.Do {
	case "create":
		settings := map[string]*string{}
		for name, value := range command.Settings {
			settings[name] = &value
		}
		_, err = admin.CreateTopic(ctx, command.Partitions, -1, settings, command.Topic)
	case "delete":
		var deleted kadm.DeleteTopicResponses
		if deleted, err = admin.DeleteTopics(ctx, command.Topic); err == nil {
			err = deleted.Error()
		}
	case "describe":
		topics, failed := admin.ListTopics(ctx, command.Topic)
		if failed != nil {
			return failed
		}
		answer["partitions"] = len(topics[command.Topic].Partitions)
		described, failed := admin.DescribeTopicConfigs(ctx, command.Topic)
		if failed != nil {
			return failed
		}
		settings := map[string]*string{}
		for _, setting := range described[0].Configs {
			settings[setting.Key] = setting.Value
		}
		answer["settings"] = settings
		err = described[0].Err
	case "enlarge":
		var enlarged kadm.CreatePartitionsResponses
		if enlarged, err = admin.UpdatePartitions(ctx, int(command.Partitions), command.Topic); err == nil {
			err = enlarged.Error()
		}
	case "groups":
		listed, failed := admin.ListGroups(ctx)
		answer["groups"] = listed.Groups()
		err = failed
	case "offsets":
		fetched, failed := admin.FetchOffsets(ctx, command.Group)
		offsets := [][3]any{}
		fetched.Offsets().Each(func(one kadm.Offset) {
			offsets = append(offsets, [3]any{one.Topic, one.Partition, one.At})
		})
		answer["offsets"] = offsets
		err = failed
	case "delete-group":
		_, err = admin.DeleteGroup(ctx, command.Group)
	default:
		err = lines.Unknown(command)
	}
	return err
}

// token requests an access token for a client of the identity provider.
func token(endpoint, client string) (oauth.Auth, error) {
	address, err := url.Parse(endpoint)
	if err != nil {
		return oauth.Auth{}, err
	}
	address.User = url.UserPassword(client, "secret")
	response, err := http.PostForm(address.String(), url.Values{"grant_type": {"client_credentials"}})
	if err != nil {
		return oauth.Auth{}, err
	}
	defer response.Body.Close()
	var body struct {
		Token string `json:"access_token"`
	}
	err = json.NewDecoder(response.Body).Decode(&body)
	return oauth.Auth{Token: body.Token}, err
}
