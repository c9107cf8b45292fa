// The connector of the stack benchmark: connector MQTT_ADDRESS KAFKA_ADDRESS [CA_FILE PASSWORD].
// It copies readings and states to Kafka, and commands to MQTT. Each side is acknowledged only after the other one has
// acknowledged. Both directions are batched, and a record's key is its MQTT topic.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/eclipse/paho.golang/packets"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const window = 20000

// An upload is a message whose PUBACK waits for Kafka.
type upload struct {
	packetID uint16
	stored   chan struct{}
}

type link struct {
	kafka   *kgo.Client
	mutex   sync.Mutex
	output  *bufio.Writer
	uploads chan upload
	acks    chan struct{}
}

func main() {
	// The linger is the default of Kafka's own producer.
	options := []kgo.Opt{kgo.SeedBrokers(os.Args[2]), kgo.ProducerLinger(5 * time.Millisecond),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MaxBufferedRecords(window),
		kgo.ConsumerGroup("connector"), kgo.ConsumeTopics("commands")}
	dial, password := net.Dial, ""
	if len(os.Args) > 3 {
		ca, err := os.ReadFile(os.Args[3])
		if err != nil {
			log.Fatal(err)
		}
		config := &tls.Config{RootCAs: x509.NewCertPool()}
		config.RootCAs.AppendCertsFromPEM(ca)
		dial, password = (&tls.Dialer{Config: config}).Dial, os.Args[4]
		options = append(options, kgo.DialTLSConfig(config), kgo.SASL(scram.Auth{User: "connector", Pass: password}.AsSha256Mechanism()))
	}
	kafka, err := kgo.NewClient(options...)
	if err != nil {
		log.Fatal(err)
	}
	var unacknowledged []*kgo.Record
	for ; ; time.Sleep(100 * time.Millisecond) {
		socket, err := dial("tcp", os.Args[1])
		if err != nil {
			continue
		}
		l := &link{kafka: kafka, output: bufio.NewWriter(socket), uploads: make(chan upload, window), acks: make(chan struct{}, window)}
		connected, disconnect := context.WithCancel(context.Background())
		l.subscribe(password)
		go l.acknowledgeUploads()
		go func() {
			l.read(bufio.NewReaderSize(socket, 64<<10))
			disconnect()
		}()
		unacknowledged = l.sendCommands(connected, unacknowledged)
		socket.Close()
	}
}

// A failed write needs no handling, because the read fails too.
func (l *link) send(packet packets.Packet) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	packet.WriteTo(l.output)
}

func (l *link) flush() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.output.Flush()
}

func (l *link) subscribe(password string) {
	expiry, receiveMaximum := uint32(86400), uint16(window)
	l.send(&packets.Connect{ProtocolName: "MQTT", ProtocolVersion: 5, ClientID: "connector", KeepAlive: 3600,
		UsernameFlag: password != "", Username: "connector", PasswordFlag: password != "", Password: []byte(password),
		Properties: &packets.Properties{SessionExpiryInterval: &expiry, ReceiveMaximum: &receiveMaximum}})
	// Retained states are sent only to a new subscription.
	l.send(&packets.Subscribe{PacketID: window + 1, Properties: &packets.Properties{},
		Subscriptions: []packets.SubOptions{{Topic: "readings/#", QoS: 1}, {Topic: "status/#", QoS: 1, RetainHandling: 1}}})
	l.flush()
}

func (l *link) read(input *bufio.Reader) {
	defer close(l.uploads)
	for {
		packet, err := packets.ReadPacket(input)
		if err != nil {
			return
		}
		switch content := packet.Content.(type) {
		case *packets.Suback:
			fmt.Println("subscribed")
		case *packets.Puback:
			l.acks <- struct{}{}
		case *packets.Publish:
			topic, _, _ := strings.Cut(content.Topic, "/")
			stored := make(chan struct{})
			record := &kgo.Record{Topic: topic, Key: []byte(content.Topic), Value: content.Payload}
			l.kafka.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
				if err != nil {
					log.Fatal(err)
				}
				close(stored)
			})
			l.uploads <- upload{content.PacketID, stored}
		}
	}
}

// MQTT requires PUBACKs in the order of their messages. The output is flushed before every wait.
func (l *link) acknowledgeUploads() {
	for next := range l.uploads {
		select {
		case <-next.stored:
		default:
			l.flush()
			<-next.stored
		}
		l.send(&packets.Puback{PacketID: next.packetID, Properties: &packets.Properties{}})
		if len(l.uploads) == 0 {
			l.flush()
		}
	}
}

// Returns the commands that are unacknowledged when the connection ends. The client commits a poll's records only after
// the next poll has begun.
func (l *link) sendCommands(connected context.Context, records []*kgo.Record) []*kgo.Record {
	for ; connected.Err() == nil; records = l.kafka.PollRecords(connected, window).Records() {
		for index, record := range records {
			l.send(&packets.Publish{PacketID: uint16(index + 1), QoS: 1, Topic: string(record.Key), Payload: record.Value, Properties: &packets.Properties{}})
		}
		l.flush()
		for index := range records {
			select {
			case <-l.acks:
			case <-connected.Done():
				return records[index:]
			}
		}
	}
	return records
}
