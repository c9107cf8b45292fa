// The loads of test/bench/everyday.ts. Usage: everyday LOAD PORT DURATION
//
// The program prints "ready" after its setup. Each SIGUSR1 then starts one round, which ends with a line
// "round NUMBER OPERATIONS SECONDS". SIGTERM deletes the load's topic and ends the program.
package main

import (
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

// A load is prepared for one broker.
type load struct {
	// run works until the deadline, and returns the number of acknowledged or received operations.
	run func(deadline time.Time) int
	// remove deletes what the load has stored. It may be nil.
	remove func()
}

func prepare(name, address string) load {
	switch name {
	case "consume":
		return consume(address, "none")
	case "consume-lz4":
		return consume(address, "lz4")
	case "offsets-by-time":
		return offsetsByTime(address)
	case "produce":
		return produce(address, "none", 0)
	case "produce-headers":
		return produce(address, "none", 5)
	case "produce-lz4", "produce-snappy", "produce-zstd":
		return produce(address, name[len("produce-"):], 0)
	case "produce-500kB":
		return produceLarge(address)
	case "mqtt-64kB":
		return largeMessages(address)
	case "mqtt-one-shot":
		return oneShotClients(address)
	}
	log.Fatalf("unknown load %q", name)
	return load{}
}

func main() {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGUSR1, syscall.SIGTERM)
	duration := must(time.ParseDuration(os.Args[3]))
	prepared := prepare(os.Args[1], "127.0.0.1:"+os.Args[2])
	fmt.Println("ready")
	for round := 1; <-signals == syscall.SIGUSR1; round++ {
		start := time.Now()
		operations := prepared.run(start.Add(duration))
		fmt.Println("round", round, operations, time.Since(start).Seconds())
	}
	if prepared.remove != nil {
		prepared.remove()
	}
}

// until runs step at least once, and adds up its results.
func until(deadline time.Time, step func() int) int {
	total := step()
	for time.Now().Before(deadline) {
		total += step()
	}
	return total
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
