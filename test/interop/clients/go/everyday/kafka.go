package main

import (
	"context"
	cryptorand "crypto/rand"
	"fmt"
	"math/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	devices        = 1000
	backlogRecords = 1_000_000
)

var (
	background = context.Background()
	codecs     = map[string]kgo.CompressionCodec{
		"none":   kgo.NoCompression(),
		"lz4":    kgo.Lz4Compression(),
		"snappy": kgo.SnappyCompression(),
		"zstd":   kgo.ZstdCompression(),
	}
)

type topic struct {
	address, name string
	admin         *kadm.Client
}

// newTopic returns once every partition has a leader that answers.
func newTopic(address string, partitions int32) *topic {
	t := &topic{address: address, name: fmt.Sprintf("load%x", rand.Uint32())}
	t.admin = kadm.NewClient(t.client())
	must(t.admin.CreateTopic(background, partitions, 1, nil, t.name))
	for {
		ends, err := t.admin.ListEndOffsets(background, t.name)
		if err == nil && ends.Error() == nil && len(ends[t.name]) == int(partitions) {
			return t
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (t *topic) client(options ...kgo.Opt) *kgo.Client {
	common := []kgo.Opt{
		kgo.SeedBrokers(t.address),
		kgo.DefaultProduceTopic(t.name),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ProducerLinger(5 * time.Millisecond),
		kgo.MaxBufferedRecords(20_000),
	}
	return must(kgo.NewClient(append(common, options...)...))
}

func (t *topic) remove() { must(t.admin.DeleteTopic(background, t.name)) }

// readings returns records of about 170 bytes of JSON, whose keys are MQTT topics.
func (t *topic) readings(headerCount int) []kgo.Record {
	headers := make([]kgo.RecordHeader, headerCount)
	for index := range headers {
		headers[index] = kgo.RecordHeader{Key: fmt.Sprint("header-", index), Value: fmt.Appendf(nil, "%016x%016x", rand.Uint64(), rand.Uint64())}
	}
	records := make([]kgo.Record, 20*devices)
	for index := range records {
		device := fmt.Sprintf("truck-%04d", index%devices)
		records[index] = kgo.Record{Key: []byte(t.name + "/" + device + "/reading"), Value: reading(device, index), Headers: headers}
	}
	return records
}

func reading(device string, sequence int) []byte {
	return fmt.Appendf(nil,
		`{"device":%q,"time":%d,"lat":%.5f,"lon":%.5f,"celsius":%.1f,"humidity":%d,"door":"closed","battery":%d,"firmware":"4.2.1","sequence":%d}`,
		device, 1_800_000_000_000+37*sequence, 48+rand.Float64(), 11+rand.Float64(), 2+4*rand.Float64(), 60+rand.Intn(20), 50+rand.Intn(50), sequence)
}

// A producer sends its samples in a cycle, without waiting for acknowledgements.
type producer struct {
	*kgo.Client
	samples []kgo.Record
	sent    int
}

func (p *producer) send(count int) int {
	for range count {
		record := p.samples[p.sent%len(p.samples)]
		p.Produce(background, &record, func(_ *kgo.Record, err error) { check(err) })
		p.sent++
	}
	return count
}

func (t *topic) producer(codec string, samples []kgo.Record, options ...kgo.Opt) *producer {
	return &producer{Client: t.client(append(options, kgo.ProducerBatchCompression(codecs[codec]))...), samples: samples}
}

func (t *topic) fill(codec string, count int) {
	p := t.producer(codec, t.readings(0))
	defer p.Close()
	p.send(count)
	check(p.Flush(background))
}

func (t *topic) producing(p *producer, step int) load {
	return load{remove: t.remove, run: func(deadline time.Time) int {
		sent := until(deadline, func() int { return p.send(step) })
		check(p.Flush(background))
		return sent
	}}
}

func produce(address, codec string, headerCount int) load {
	t := newTopic(address, 6)
	return t.producing(t.producer(codec, t.readings(headerCount)), 1000)
}

func produceLarge(address string) load {
	t, value := newTopic(address, 6), make([]byte, 500_000)
	cryptorand.Read(value)
	return t.producing(t.producer("none", []kgo.Record{{Value: value}}, kgo.MaxBufferedRecords(20)), 1)
}

// consume reads the whole backlog again and again, each time with a new client.
func consume(address, codec string) load {
	t := newTopic(address, 6)
	t.fill(codec, backlogRecords)
	readAll := func() (received int) {
		consumer := t.client(kgo.ConsumeTopics(t.name))
		defer consumer.Close()
		for received < backlogRecords {
			fetches := consumer.PollFetches(background)
			check(fetches.Err())
			received += fetches.NumRecords()
		}
		return received
	}
	return load{remove: t.remove, run: func(deadline time.Time) int { return until(deadline, readAll) }}
}

// offsetsByTime counts requests. Each asks all partitions for a random time within their records.
func offsetsByTime(address string) load {
	t := newTopic(address, 200)
	firstMs := time.Now().UnixMilli()
	t.fill("none", backlogRecords/2)
	spanMs := time.Now().UnixMilli() - firstMs
	lookUp := func() int {
		check(must(t.admin.ListOffsetsAfterMilli(background, firstMs+rand.Int63n(spanMs), t.name)).Error())
		return 1
	}
	return load{remove: t.remove, run: func(deadline time.Time) int { return until(deadline, lookUp) }}
}
