"""The librdkafka form of java/ShareWorkers.java."""
import sys

from confluent_kafka import ShareConsumer

port, queue, topic, left = *sys.argv[1:4], int(sys.argv[4])
config = {"bootstrap.servers": f"127.0.0.1:{port}", "group.id": queue}
if len(sys.argv) > 5:
    config["max.poll.records"] = sys.argv[5]
with ShareConsumer(config) as first, ShareConsumer(config) as second:
    workers = [first, second]
    for worker in workers:
        worker.subscribe([topic])
    turn = 0
    while left > 0:
        count = len(workers[turn % 2].poll(0.2))
        # A worker's first turn lasts until it has joined.
        while turn < 2 and count == 0:
            count = len(workers[turn].poll(0.2))
        if count > 0:
            print(turn % 2, count)
        left -= count
        turn += 1
