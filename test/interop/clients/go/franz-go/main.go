// franz-go against a broker: `franz-go PORT TOPIC`.
package main

import (
	"context"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"polylog.invalid/interop/report"
)

var ctx, stop = context.WithTimeout(context.Background(), 50*time.Second)

func client(options ...kgo.Opt) *kgo.Client {
	result, err := kgo.NewClient(options...)
	report.Check(err, "client")
	return result
}

func toKgo(record report.Record) *kgo.Record {
	result := &kgo.Record{Key: record.Key, Value: record.Value}
	for _, header := range record.Headers {
		result.Headers = append(result.Headers, kgo.RecordHeader{Key: header.Name, Value: header.Value})
	}
	return result
}

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// member consumes until it is closed. lock guards assigned and records.
type member struct {
	client   *kgo.Client
	lock     sync.Mutex
	assigned int
	records  []report.Record
	done     chan struct{}
}

func join(address, topic, group string) *member {
	joined := &member{done: make(chan struct{})}
	count := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, assigned map[string][]int32) {
			joined.lock.Lock()
			joined.assigned += sign * len(assigned[topic])
			joined.lock.Unlock()
		}
	}
	joined.client = client(kgo.SeedBrokers(address), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(group),
		kgo.DisableAutoCommit(), kgo.HeartbeatInterval(300*time.Millisecond),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.OnPartitionsAssigned(count(1)), kgo.OnPartitionsRevoked(count(-1)), kgo.OnPartitionsLost(count(-1)))
	go joined.read()
	return joined
}

func (m *member) read() {
	defer close(m.done)
	for {
		fetches := m.client.PollFetches(ctx)
		if fetches.IsClientClosed() {
			return
		}
		report.Check(fetches.Err(), "fetch")
		// Commit first, because the member may leave as soon as the records are counted.
		report.Check(m.client.CommitUncommittedOffsets(ctx), "commit")
		m.lock.Lock()
		for _, item := range fetches.Records() {
			record := report.Record{Key: item.Key, Value: item.Value}
			for _, header := range item.Headers {
				record.Headers = append(record.Headers, report.Header{Name: header.Key, Value: header.Value})
			}
			m.records = append(m.records, record)
		}
		m.lock.Unlock()
	}
}

func (m *member) state() (int, int) {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.assigned, len(m.records)
}

func (m *member) leave() {
	m.client.Close()
	<-m.done
}

const config, anHour = "retention.ms", "3600000"

// valueOf returns the config value and whether the topic overrides it.
func valueOf(admin *kadm.Client, topic string) (string, bool) {
	described, err := admin.DescribeTopicConfigs(ctx, topic)
	report.Check(err, "describe configs")
	resource, err := described.On(topic, nil)
	report.Check(err, "describe configs")
	report.Check(resource.Err, "describe configs")
	for _, item := range resource.Configs {
		if item.Key == config {
			return item.MaybeValue(), item.Source == kmsg.ConfigSourceDynamicTopicConfig
		}
	}
	return "", false
}

func configs(admin *kadm.Client, topic string) {
	before, set := valueOf(admin, topic)
	report.Expect(before != "" && !set, "%s is the default: %q", config, before)
	report.Step("described configs")
	alter := func(change kadm.AlterConfig) {
		responses, err := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{change}, topic)
		report.Check(err, "alter configs")
		response, err := responses.On(topic, nil)
		report.Check(err, "alter configs")
		report.Check(response.Err, "alter configs")
	}
	alter(kadm.AlterConfig{Op: kadm.SetConfig, Name: config, Value: kadm.StringPtr(anHour)})
	value, set := valueOf(admin, topic)
	report.Expect(value == anHour && set, "%s is set: %q", config, value)
	alter(kadm.AlterConfig{Op: kadm.DeleteConfig, Name: config})
	value, set = valueOf(admin, topic)
	report.Expect(value == before && !set, "%s is the default again: %q", config, value)
	report.Step("altered configs")
}

func main() {
	defer stop()
	address, topic := report.Arguments()
	group, other := "group-of-"+topic, topic+"-other"
	plain := client(kgo.SeedBrokers(address))
	admin := kadm.NewClient(plain)

	_, err := admin.CreateTopic(ctx, report.Partitions, 1, nil, topic)
	report.Check(err, "create")
	_, err = admin.CreateTopic(ctx, 1, 1, nil, other)
	report.Check(err, "create")
	report.Step("created topics")
	topics, err := admin.ListTopics(ctx, topic, other)
	report.Check(err, "describe")
	report.Expect(len(topics[topic].Partitions) == 4 && len(topics[other].Partitions) == 1, "4 and 1 partitions")
	report.Step("described topics")
	configs(admin, topic)

	for _, codec := range report.Codecs {
		producer := client(kgo.SeedBrokers(address), kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codecs[codec]))
		var records []*kgo.Record
		for _, record := range report.RecordsOf(codec) {
			records = append(records, toKgo(record))
		}
		report.Check(producer.ProduceSync(ctx, records...).FirstErr(), "produce "+codec)
		producer.Close()
		report.Step("produced %s", codec)
	}
	report.Step("produced idempotently") // Idempotence is on by default.
	simple := client(kgo.SeedBrokers(address), kgo.DefaultProduceTopic(other), kgo.DisableIdempotentWrite(),
		kgo.RequiredAcks(kgo.LeaderAck()))
	report.Check(simple.ProduceSync(ctx, &kgo.Record{Value: []byte("acks 1")}).FirstErr(), "produce with acks=1")
	simple.Close()
	report.Step("produced without idempotence")

	first := join(address, topic, group)
	report.WaitFor("one member reads all", func() bool {
		assigned, records := first.state()
		return assigned == 4 && records == report.Total
	})
	second := join(address, topic, group)
	halves := func() bool {
		one, _ := first.state()
		two, _ := second.state()
		return one == 2 && two == 2
	}
	report.WaitFor("two members have two partitions each", halves)
	report.Step("a second member joined: 2 and 2 partitions")
	manual := client(kgo.SeedBrokers(address), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for partition := 0; partition < report.Partitions; partition++ {
		record := toKgo(report.ExtraRecord(partition))
		record.Topic, record.Partition = topic, int32(partition)
		report.Check(manual.ProduceSync(ctx, record).FirstErr(), "produce more")
	}
	manual.Close()
	report.WaitFor("both members read the new records", func() bool {
		_, one := first.state()
		_, two := second.state()
		return one+two == report.Total+report.Partitions
	})
	second.leave()
	report.WaitFor("the first member owns all partitions again", func() bool { assigned, _ := first.state(); return assigned == 4 })
	report.Step("the second member left: 4 partitions")
	first.leave()
	for _, record := range append(first.records, second.records...) {
		report.PrintRecord(record)
	}

	committed, err := admin.FetchOffsets(ctx, group)
	report.Check(err, "fetch offsets")
	sum := int64(0)
	committed.Each(func(item kadm.OffsetResponse) { sum += item.At })
	report.Expect(sum == report.Total+report.Partitions, "committed %d", sum)
	report.Step("committed offsets")

	at, err := admin.ListOffsetsAfterMilli(ctx, 1, topic)
	report.Check(err, "offsets at time 1")
	at.Each(func(item kadm.ListedOffset) {
		report.Expect(item.Err == nil && item.Offset == 0, "offset 0 at time 1: %v", item)
	})
	ends, err := admin.ListEndOffsets(ctx, topic)
	report.Check(err, "end offsets")
	end := int64(0)
	ends.Each(func(item kadm.ListedOffset) { end += item.Offset })
	report.Expect(end == report.Total+report.Partitions, "end offsets %d", end)
	report.Step("listed offsets by time")

	_, err = admin.DeleteTopic(ctx, other)
	report.Check(err, "delete")
	left, err := admin.ListTopics(ctx)
	report.Check(err, "list")
	report.Expect(!left.Has(other), "%s is gone", other)
	report.Step("deleted a topic")
	report.Step("all")
}
