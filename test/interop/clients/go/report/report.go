// Package report provides the test records, assertions and output format of the Go client programs.
// client-program.ts parses the output.
package report

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"
)

const (
	Partitions      = 4
	RecordsPerCodec = 10
	Total           = RecordsPerCodec * 5
)

var Codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

type Header struct {
	Name  string
	Value []byte
}

type Record struct {
	Key, Value []byte
	Headers    []Header
}

// RecordsOf returns a codec's records. The ninth has a nil key and the tenth a nil value.
func RecordsOf(codec string) []Record {
	var records []Record
	for i := 0; i < RecordsPerCodec; i++ {
		record := Record{Headers: []Header{{"codec", []byte(codec)}, {"empty", []byte{}}}}
		if i != RecordsPerCodec-2 {
			record.Key = []byte(fmt.Sprintf("%s-%d", codec, i))
		}
		if i != RecordsPerCodec-1 {
			record.Value = []byte(strings.Repeat(fmt.Sprintf("%s %d ", codec, i), 20))
		}
		records = append(records, record)
	}
	return records
}

// ExtraRecord returns the record sent to a partition after the rebalance.
func ExtraRecord(partition int) Record {
	return Record{Key: []byte(fmt.Sprintf("more-%d", partition)), Value: []byte("more")}
}

func Step(format string, values ...any) {
	fmt.Printf("did: "+format+"\n", values...)
}

// PrintRecord prints a consumed record.
func PrintRecord(record Record) {
	text := func(data []byte) any {
		if data == nil {
			return nil
		}
		return string(data)
	}
	headers := [][]any{}
	for _, header := range record.Headers {
		value := string(header.Value) // Some clients return nil for an empty value.
		headers = append(headers, []any{header.Name, value})
	}
	line, err := json.Marshal(map[string]any{"key": text(record.Key), "value": text(record.Value), "headers": headers})
	Check(err, "JSON")
	fmt.Printf("record: %s\n", line)
}

// Check exits if err is not nil.
func Check(err error, description string) {
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", description, err)
		os.Exit(1)
	}
}

func Expect(passed bool, format string, values ...any) {
	if !passed {
		fmt.Fprintf(os.Stderr, "assertion failed: "+format+"\n", values...)
		os.Exit(1)
	}
}

// WaitFor polls condition for up to 25 seconds.
func WaitFor(description string, condition func() bool) {
	for deadline := time.Now().Add(25 * time.Second); !condition(); time.Sleep(50 * time.Millisecond) {
		Expect(time.Now().Before(deadline), "within 25 s: %s", description)
	}
}

// Arguments are PORT TOPIC.
func Arguments() (address, topic string) {
	Expect(len(os.Args) == 3, "arguments PORT TOPIC")
	return "127.0.0.1:" + os.Args[1], os.Args[2]
}
