// Transactional bank transfers; see bank.ts.
//
//	bank requests PORTS NAME SECONDS [RATE]   produces requests to NAME-requests, or until SIGTERM, and prints their count
//	bank worker PORTS NAME NUMBER             turns each request into two legs in NAME-ledger, in one transaction with its offset
//	bank reader PORTS NAME                    prints each committed leg until killed
//
// A leg is `TRANSFER SIDE ACCOUNT AMOUNT ATTEMPT`. The two legs of a transfer sum to zero and share an ATTEMPT.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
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

// BANK_SEED selects the transfers and the aborts. An ATTEMPT is not seeded, because it must be unique across restarts.
var choices = func() *rand.Rand {
	seed, err := strconv.ParseUint(os.Getenv("BANK_SEED"), 10, 64)
	if err != nil {
		seed = 1
	}
	return rand.New(rand.NewPCG(seed, 0))
}()

func main() {
	report.Expect(len(os.Args) >= 4, "arguments MODE PORTS NAME")
	var brokers []string
	for _, port := range strings.Split(os.Args[2], ",") {
		brokers = append(brokers, "127.0.0.1:"+port)
	}
	name := os.Args[3]
	switch os.Args[1] {
	case "requests":
		seconds, err := strconv.Atoi(os.Args[4])
		report.Check(err, "SECONDS")
		rate := requestsPerSecond
		if len(os.Args) > 5 {
			rate, err = strconv.Atoi(os.Args[5])
			report.Check(err, "RATE")
		}
		request(brokers, name, time.Duration(seconds)*time.Second, time.Second/time.Duration(rate))
	case "worker":
		work(brokers, name, os.Args[4])
	case "reader":
		read(brokers, name)
	}
}

func client(brokers []string, options ...kgo.Opt) *kgo.Client {
	kafkaClient, err := kgo.NewClient(append(options, kgo.SeedBrokers(brokers...), kgo.RetryBackoffFn(backoff), quickMetadata, survivesKill)...)
	report.Check(err, "client")
	return kafkaClient
}

// Find a new leader sooner than after the default 5 s.
var quickMetadata = kgo.MetadataMinAge(250 * time.Millisecond)

// A broker that is killed before its first response on a connection would otherwise count as a configuration error.
var survivesKill = kgo.AlwaysRetryEOF()

// Retry quickly: the broker is down for only a second or two.
func backoff(int) time.Duration { return 100 * time.Millisecond }

func request(brokers []string, name string, duration, interval time.Duration) {
	producer := client(brokers, kgo.DefaultProduceTopic(name+"-requests"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	running, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	count := 0
	for end := time.Now().Add(duration); time.Now().Before(end) && running.Err() == nil; time.Sleep(interval) {
		from, amount := choices.IntN(accounts), 1+choices.IntN(100)
		to := (from + 1 + choices.IntN(accounts-1)) % accounts
		value := fmt.Sprintf("%d %d %d %d", count, from, to, amount)
		record := &kgo.Record{Partition: int32(count % partitions), Value: []byte(value)}
		producer.Produce(ctx, record, func(_ *kgo.Record, err error) { report.Check(err, "request") })
		count++
	}
	report.Check(producer.Flush(ctx), "flush")
	fmt.Printf("requested: %d\n", count)
}

func work(brokers []string, name, number string) {
	session, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(brokers...), kgo.RetryBackoffFn(backoff), quickMetadata, survivesKill,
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
		commit := kgo.TransactionEndTry(failure.Err() == nil && choices.IntN(20) != 0)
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

func read(brokers []string, name string) {
	reader := client(brokers, kgo.ConsumeTopics(name+"-ledger"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	for {
		reader.PollFetches(ctx).EachRecord(func(record *kgo.Record) { fmt.Printf("leg: %s\n", record.Value) })
	}
}
