// A franz-go share consumer that rejects "bad", releases "retry" once and accepts the rest.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	name := os.Args[2]
	client, err := kgo.NewClient(kgo.SeedBrokers("127.0.0.1:"+os.Args[1]), kgo.ShareGroup(name), kgo.ConsumeTopics(name))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	for left, _ := strconv.Atoi(os.Args[3]); left > 0; {
		fetches := client.PollFetches(context.Background())
		if err := fetches.Err(); err != nil {
			log.Fatal(err)
		}
		for _, record := range fetches.Records() {
			value := string(record.Value)
			if value == "retry" && record.DeliveryCount() == 1 {
				record.Ack(kgo.AckRelease)
				continue
			}
			if value == "bad" {
				record.Ack(kgo.AckReject)
			} else {
				record.Ack(kgo.AckAccept)
			}
			fmt.Println(value, record.DeliveryCount())
			left--
		}
		if err := client.FlushAcks(context.Background()); err != nil {
			log.Fatal(err)
		}
	}
}
