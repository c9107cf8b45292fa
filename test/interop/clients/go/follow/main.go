// Follows a topic until it is killed: `follow CLIENT PORT TOPIC GROUP`. An empty GROUP reads without one.
// Prints `read: PARTITION OFFSET VALUE` for each committed record.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
	"polylog.invalid/interop/report"
)

const commitInterval = 200 * time.Millisecond

var ctx = context.Background()

func show(partition int32, offset int64, value []byte) {
	fmt.Printf("read: %d %d %s\n", partition, offset, value)
}

func franzGo(address, topic, group string) {
	options := []kgo.Opt{kgo.SeedBrokers(address), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted())}
	if group != "" {
		options = append(options, kgo.ConsumerGroup(group), kgo.AutoCommitInterval(commitInterval))
	}
	client, err := kgo.NewClient(options...)
	report.Check(err, "client")
	for {
		fetches := client.PollFetches(ctx)
		report.Check(fetches.Err(), "fetch")
		fetches.EachRecord(func(record *kgo.Record) { show(record.Partition, record.Offset, record.Value) })
	}
}

type handler struct{}

func (handler) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (handler) Cleanup(sarama.ConsumerGroupSession) error { return nil }
func (handler) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		show(message.Partition, message.Offset, message.Value)
		session.MarkMessage(message, "")
	}
	return nil
}

func saramaClient(address, topic, group string) {
	config := sarama.NewConfig()
	config.Version = sarama.V4_0_0_0
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Interval = commitInterval
	if group != "" {
		member, err := sarama.NewConsumerGroup([]string{address}, group, config)
		report.Check(err, "consumer group")
		for {
			report.Check(member.Consume(ctx, []string{topic}, handler{}), "consume")
		}
	}
	consumer, err := sarama.NewConsumer([]string{address}, config)
	report.Check(err, "consumer")
	partitions, err := consumer.Partitions(topic)
	report.Check(err, "partitions")
	for _, partition := range partitions {
		reader, err := consumer.ConsumePartition(topic, partition, sarama.OffsetOldest)
		report.Check(err, "consume")
		go func() {
			for message := range reader.Messages() {
				show(message.Partition, message.Offset, message.Value)
			}
		}()
	}
}

func kafkaGo(address, topic, group string) {
	read := func(partition int) {
		reader := kafka.NewReader(kafka.ReaderConfig{
			Brokers: []string{address}, Topic: topic, GroupID: group, Partition: partition,
			IsolationLevel: kafka.ReadCommitted, MaxWait: time.Second,
		})
		for {
			message, err := reader.ReadMessage(ctx)
			report.Check(err, "read")
			show(int32(message.Partition), message.Offset, message.Value)
		}
	}
	if group != "" {
		read(0)
	}
	partitions, err := kafka.LookupPartitions(ctx, "tcp", address, topic)
	report.Check(err, "partitions")
	for _, partition := range partitions {
		go read(partition.ID)
	}
}

func main() {
	report.Expect(len(os.Args) == 5, "arguments CLIENT PORT TOPIC GROUP")
	clients := map[string]func(address, topic, group string){"franz-go": franzGo, "sarama": saramaClient, "kafka-go": kafkaGo}
	clients[os.Args[1]]("127.0.0.1:"+os.Args[2], os.Args[3], os.Args[4])
	select {}
}
