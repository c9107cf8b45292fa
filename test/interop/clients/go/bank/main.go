// Transactional bank transfers; see bank.ts.
//
//	bank requests PORT NAME SECONDS   produces transfer requests to NAME-requests and prints their count
//	bank worker PORT NAME NUMBER      turns each request into two legs in NAME-ledger, in one transaction with its offset
//	bank reader PORT NAME             prints each committed leg until killed
//
// A leg is `TRANSFER SIDE ACCOUNT AMOUNT ATTEMPT`. The two legs of a transfer sum to zero and share an ATTEMPT.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"polylog.invalid/interop/report"
)

const (
	accounts          = 100
	partitions        = 3
	requestsPerSecond = 200
	maxPollRecords    = 20
)

var ctx = context.Background()

func main() {
	report.Expect(len(os.Args) >= 4, "arguments MODE PORT NAME")
	address, name := "127.0.0.1:"+os.Args[2], os.Args[3]
	switch os.Args[1] {
	case "requests":
		seconds, err := strconv.Atoi(os.Args[4])
		report.Check(err, "SECONDS")
		request(address, name, time.Duration(seconds)*time.Second)
	case "worker":
		work(address, name, os.Args[4])
	case "reader":
		read(address, name)
	}
}

func client(address string, options ...kgo.Opt) *kgo.Client {
	kafkaClient, err := kgo.NewClient(append(options, kgo.SeedBrokers(address), kgo.RetryBackoffFn(backoff))...)
	report.Check(err, "client")
	return kafkaClient
}

// Retry quickly: the broker is down for only a second or two.
func backoff(int) time.Duration { return 100 * time.Millisecond }

func request(address, name string, duration time.Duration) {
	producer := client(address, kgo.DefaultProduceTopic(name+"-requests"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	count := 0
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Second / requestsPerSecond) {
		from, amount := rand.IntN(accounts), 1+rand.IntN(100)
		to := (from + 1 + rand.IntN(accounts-1)) % accounts
		value := fmt.Sprintf("%d %d %d %d", count, from, to, amount)
		record := &kgo.Record{Partition: int32(count % partitions), Value: []byte(value)}
		producer.Produce(ctx, record, func(_ *kgo.Record, err error) { report.Check(err, "request") })
		count++
	}
	report.Check(producer.Flush(ctx), "flush")
	fmt.Printf("requested: %d\n", count)
}

func work(address, name, number string) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(address), kgo.RetryBackoffFn(backoff),
		kgo.TransactionalID(name+"-"+number), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name+"-requests"),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RequireStableFetchOffsets(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.TransactionTimeout(10*time.Second))
	report.Check(err, "session")
	for {
		fetches := session.PollRecords(ctx, maxPollRecords)
		records := fetches.Records()
		if len(records) == 0 {
			continue
		}
		report.Check(session.Begin(), "begin")
		failure := kgo.AbortingFirstErrPromise(session.Client())
		attempt := fmt.Sprintf("%s-%d", number, rand.Uint64())
		for _, record := range records {
			for _, leg := range legsOf(record.Value, attempt) {
				leg.Topic = name + "-ledger"
				session.Produce(ctx, leg, failure.Promise())
			}
		}
		// Abort one transaction in 20. Its requests are polled again.
		commit := kgo.TransactionEndTry(failure.Err() == nil && rand.IntN(20) != 0)
		// Exit if fenced or timed out; the test starts a replacement.
		_, err := session.End(ctx, commit)
		report.Check(err, "end")
	}
}

func legsOf(request []byte, attempt string) []*kgo.Record {
	var transfer, from, to, amount int
	_, err := fmt.Sscanf(string(request), "%d %d %d %d", &transfer, &from, &to, &amount)
	report.Check(err, "request")
	leg := func(side string, account, change int) *kgo.Record {
		value := fmt.Sprintf("%d %s %d %d %s", transfer, side, account, change, attempt)
		return &kgo.Record{Partition: int32(account % partitions), Value: []byte(value)}
	}
	return []*kgo.Record{leg("gives", from, -amount), leg("takes", to, amount)}
}

func read(address, name string) {
	reader := client(address, kgo.ConsumeTopics(name+"-ledger"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for {
		reader.PollFetches(ctx).EachRecord(func(record *kgo.Record) { fmt.Printf("leg: %s\n", record.Value) })
	}
}
