package main

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// The first bytes of MQTT 3.1.1 packets. Every PUBLISH has QoS 1.
const (
	connectByte    = 0x10
	connackByte    = 0x20
	publishByte    = 0x32
	pubackByte     = 0x40
	subscribeByte  = 0x82
	subackByte     = 0x90
	disconnectByte = 0xe0
)

// A device is a minimal client, because a library would cost more CPU time than the broker.
type device struct {
	socket net.Conn
	stream *bufio.ReadWriter
	body   []byte
}

func prefixed(text string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...)
}

func newDevice(address string) *device {
	socket := must(net.Dial("tcp", address))
	d := &device{socket: socket, stream: bufio.NewReadWriter(bufio.NewReaderSize(socket, 16<<10), bufio.NewWriterSize(socket, 16<<10))}
	const version, cleanSession = 4, 2
	d.write(connectByte, prefixed("MQTT"), []byte{version, cleanSession, 0, 0}, prefixed(fmt.Sprintf("d%x", rand.Uint64())))
	d.expect(connackByte)
	return d
}

func (d *device) write(first byte, fields ...[]byte) {
	length := 0
	for _, field := range fields {
		length += len(field)
	}
	must(d.stream.Write(binary.AppendUvarint([]byte{first}, uint64(length))))
	for _, field := range fields {
		must(d.stream.Write(field))
	}
}

// expect reads one packet, and returns its body. It sends the pending output before it waits for input.
func (d *device) expect(first byte) []byte {
	if d.stream.Reader.Buffered() == 0 {
		check(d.stream.Flush())
	}
	if actual := must(d.stream.ReadByte()); actual != first {
		log.Fatalf("expected packet %#x, received %#x", first, actual)
	}
	length := int(must(binary.ReadUvarint(d.stream)))
	d.body = slices.Grow(d.body[:0], length)[:length]
	must(io.ReadFull(d.stream, d.body))
	return d.body
}

// publish sends count messages, and then waits for their acknowledgements.
func (d *device) publish(topic string, payload []byte, count int) {
	for id := range count {
		d.write(publishByte, prefixed(topic), binary.BigEndian.AppendUint16(nil, uint16(id+1)), payload)
	}
	for range count {
		d.expect(pubackByte)
	}
}

func (d *device) receive(topic string, count int) {
	for range count {
		d.write(pubackByte, d.expect(publishByte)[2+len(topic):][:2])
	}
	check(d.stream.Flush())
}

// largeMessages sends bursts from one publisher to one subscriber.
func largeMessages(address string) load {
	const topic, burst = "cameras/gate/frame", 20
	publisher, subscriber, payload := newDevice(address), newDevice(address), make([]byte, 64_000)
	subscriber.write(subscribeByte, []byte{0, 1}, prefixed(topic), []byte{1})
	subscriber.expect(subackByte)
	deliver := func() int {
		var receiving sync.WaitGroup
		receiving.Go(func() { subscriber.receive(topic, burst) })
		publisher.publish(topic, payload, burst)
		receiving.Wait()
		return burst
	}
	return load{run: func(deadline time.Time) int { return until(deadline, deliver) }}
}

// oneShotClients runs ten at a time. Each connects, publishes one reading and disconnects.
func oneShotClients(address string) load {
	payload := reading("truck-0001", 1)
	visit := func() int {
		d := newDevice(address)
		d.publish("trucks/reading", payload, 1)
		d.write(disconnectByte)
		check(d.stream.Flush())
		check(d.socket.Close())
		return 1
	}
	return load{run: func(deadline time.Time) int {
		var visits atomic.Int64
		var clients sync.WaitGroup
		for range 10 {
			clients.Go(func() { visits.Add(int64(until(deadline, visit))) })
		}
		clients.Wait()
		return int(visits.Load())
	}}
}
