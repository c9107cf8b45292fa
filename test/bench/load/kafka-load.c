// Kafka load generator (Produce v7, Fetch v11). Prints the result as one line of JSON.
//
//   kafka-load --port N --topic T --mode produce|fetch|latency|once|paced|arrivals [--records N] [--seconds N]
//              [--size BYTES | --value TEXT] [--batch RECORDS] [--connections N] [--in-flight N] [--acks -1|0|1]
//              [--rate RECORDS_PER_SECOND] [--laps N] [--max-bytes N] [--partitions N] [--keys N] [--pid BROKER]
//
// produce   closed loop: each connection keeps --in-flight requests of --batch records outstanding
// fetch     each connection reads partition 0 from offset 0 until it has seen --records, --laps times over
// once      one record at a time; measures request latency
// latency   --connections producers send single records at --rate to a long-polling consumer; measures the
//           end-to-end latency of each record
// paced     the producer half of latency
// arrivals  the consumer half of latency. Prints `ready`, then times --records from the first arrival. Latency is
//           sampled for values that start with the sender's CLOCK_MONOTONIC time (a double, in seconds).
//
// --keys gives the records the keys T/000000/state, T/000001/state and so on, in rotation.
// --seconds limits the duration of produce and once.
// Produce requests rotate over the first --partitions (default 1). A missing topic is auto-created by a Metadata request.
// Build: cc -O2 -o kafka-load kafka-load.c
#define _GNU_SOURCE
#include "kafka-wire.h"
#include "load.h"

enum { API_PRODUCE = 0, API_FETCH = 1, API_METADATA = 3 };

static const char *topic = "bench", *mode = "produce", *value = NULL;
static long port = 9092, records = 100000, size = 100, batch = 100, connections = 1, in_flight = 5, acks = -1,
            rate = 1000, laps = 1, max_bytes = 1 << 20, seconds_max = 100, partitions = 1, keys = 0, broker_pid = 0;
static double stop_at;

typedef struct {
  Connection connection;
  long outstanding;
  bool consumes;
  uint64_t offset;
  long seen;
  double sent_at;
} Client;

// --------------------------------------------------------------------------------------------- encoding

static Writer produce_request;
static size_t partition_at, batch_start, first_value_start;
// The position of the six digits in each record's key.
static size_t *key_number_at;

// Encodes the Produce request once. The latency modes overwrite its first value with a timestamp.
static void encode_produce(void) {
  char key[300];
  long key_length = keys > 0 ? snprintf(key, sizeof key, "%s/000000/state", topic) : 0;
  if (key_length >= (long)sizeof key || keys > 1000000) fail("the topic is too long, or --keys is above 1000000");
  key_number_at = calloc((size_t)batch, sizeof *key_number_at);
  produce_request.bytes = reserve(NULL, (size_t)batch * ((size_t)(size + key_length) + 32) + 1024);
  Writer *writer = &produce_request;
  write_header(writer, API_PRODUCE, 7);
  write_u16(writer, 0xffff);  // no transactional id
  write_u16(writer, (uint32_t)acks & 0xffff);
  write_u32(writer, 30000);  // timeout, ms
  write_u32(writer, 1);
  write_string(writer, topic);
  write_u32(writer, 1);
  partition_at = writer->length;
  write_u32(writer, 0);
  size_t length_at = writer->length;
  write_u32(writer, 0);

  batch_start = writer->length;
  uint64_t timestamp = (uint64_t)time(NULL) * 1000;
  write_u64(writer, 0);  // base offset
  write_u32(writer, 0);  // batch length, set below
  write_u32(writer, 0);  // partition leader epoch
  write_u8(writer, 2);   // magic
  write_u32(writer, 0);  // crc, set below
  write_u16(writer, 0);  // attributes
  write_u32(writer, (uint32_t)batch - 1);
  write_u64(writer, timestamp);
  write_u64(writer, timestamp);
  write_u64(writer, UINT64_MAX);  // producer id: none
  write_u16(writer, 0xffff);
  write_u32(writer, UINT32_MAX);
  write_u32(writer, (uint32_t)batch);
  for (long i = 0; i < batch; i++) {
    // attributes, timestamp delta, offset delta, key, value, no headers
    size_t body = 1 + 1 + varint_length(i) + varint_length(key_length) + varint_length(size) + (size_t)(key_length + size) + 1;
    write_varint(writer, (int64_t)body);
    write_u8(writer, 0);
    write_varint(writer, 0);
    write_varint(writer, i);
    write_varint(writer, keys > 0 ? key_length : -1);
    key_number_at[i] = writer->length + strlen(topic) + 1;
    for (long k = 0; k < key_length; k++) write_u8(writer, (uint32_t)key[k]);
    write_varint(writer, size);
    if (i == 0) first_value_start = writer->length;
    for (long k = 0; k < size; k++) write_u8(writer, (uint32_t)(value ? value[k] : 'a' + (i * 7 + k * 13) % 26));
    write_varint(writer, 0);
  }
  size_t batch_length = writer->length - batch_start;
  store_u32(writer->bytes + batch_start + 8, (uint32_t)batch_length - 12);
  store_u32(writer->bytes + batch_start + 17, crc32c(writer->bytes + batch_start + 21, batch_length - 21));
  store_u32(writer->bytes + length_at, (uint32_t)batch_length);
  finish_request(writer);
}

static void update_checksum(void) {
  uint8_t *covered = produce_request.bytes + batch_start + 21;
  store_u32(covered - 4, crc32c(covered, produce_request.length - batch_start - 21));
}

static void number_keys(long first) {
  for (long i = 0; i < batch; i++)
    for (long digit = 5, number = (first + i) % keys; digit >= 0; digit--, number /= 10)
      produce_request.bytes[key_number_at[i] + (size_t)digit] = (uint8_t)('0' + number % 10);
  update_checksum();
}

static void send_produce(Client *client) {
  static long requests;
  if (keys > 0) number_keys(requests * batch);
  store_u32(produce_request.bytes + partition_at, (uint32_t)(requests++ % partitions));
  connection_put(&client->connection, produce_request.bytes, produce_request.length);
  client->outstanding++;
}

static void stamp_produce(void) {
  double time = now_seconds();
  memcpy(produce_request.bytes + first_value_start, &time, sizeof time);
  update_checksum();
}

static void send_fetch(Client *client) {
  uint8_t bytes[512];
  Writer writer = {.bytes = bytes};
  write_header(&writer, API_FETCH, 11);
  write_u32(&writer, UINT32_MAX);  // replica: a consumer
  write_u32(&writer, 500);         // wait at most, ms
  write_u32(&writer, 1);           // for at least one byte
  write_u32(&writer, 50 << 20);
  write_u8(&writer, 0);  // read uncommitted
  write_u32(&writer, 0);
  write_u32(&writer, UINT32_MAX);  // no session
  write_u32(&writer, 1);
  write_string(&writer, topic);
  write_u32(&writer, 1);
  write_u32(&writer, 0);           // partition
  write_u32(&writer, UINT32_MAX);  // leader epoch: any
  write_u64(&writer, client->offset);
  write_u64(&writer, UINT64_MAX);  // log start: not a follower
  write_u32(&writer, (uint32_t)max_bytes);
  write_u32(&writer, 0);  // forgotten topics
  write_u16(&writer, 0);  // rack
  finish_request(&writer);
  connection_put(&client->connection, bytes, writer.length);
  connection_flush(&client->connection, client);
  client->outstanding++;
}

// --------------------------------------------------------------------------------------------- responses

static long acknowledged, fetched, fetched_bytes;
static bool is_stamped;
static Costs first_arrival;

static void read_produce_response(const uint8_t *response) {
  const uint8_t *at = response + 4 + 4;  // correlation id, one topic
  at += 2 + load_u16(at) + 4 + 4;      // name, one partition, its index
  if (load_u16(at) != 0) fail("produce failed with error %d", (int16_t)load_u16(at));
  acknowledged += batch;
}

// Samples latency per record, because a broker may merge single records into one batch.
static void read_stamps(Client *client, const uint8_t *bytes) {
  const uint8_t *record = bytes + 61;
  double time = now_seconds(), sent_at;
  for (uint32_t count = load_u32(bytes + 57); count > 0; count--) {
    int64_t length = read_varint(&record);
    const uint8_t *at = record + 1;  // attributes
    record += length;
    read_varint(&at);  // time
    uint64_t offset = load_u64(bytes) + (uint64_t)read_varint(&at);
    int64_t key_length = read_varint(&at);
    if (key_length > 0) at += key_length;
    if (read_varint(&at) < 8 || offset < client->offset) continue;
    memcpy(&sent_at, at, sizeof sent_at);
    if (is_stamp(sent_at, time)) latency_add(time - sent_at);
  }
}

static void read_batch(Client *client, const uint8_t *bytes) {
  uint64_t next_offset = load_u64(bytes) + load_u32(bytes + 23) + 1;
  // A batch may start below the fetch offset; those records were already counted.
  if (next_offset <= client->offset) return;
  if (fetched == 0 && is_stamped) first_arrival = costs_now((int)broker_pid);
  client->seen += (long)(next_offset - client->offset);
  fetched += (long)(next_offset - client->offset);
  if (is_stamped) read_stamps(client, bytes);
  client->offset = next_offset;
}

static void read_fetch_response(Client *client, const uint8_t *response, size_t length) {
  const uint8_t *at = response + 4 + 4;  // correlation id, throttle time
  if (load_u16(at) != 0) fail("fetch failed with error %d", (int16_t)load_u16(at));
  at += 2 + 4;
  if (load_u32(at) == 0) return;
  at += 4;
  at += 2 + load_u16(at) + 4 + 4;  // name, one partition, its index
  if (load_u16(at) != 0) fail("fetch at %llu: error %d", (unsigned long long)client->offset, (int16_t)load_u16(at));
  at += 2 + 8 + 8 + 8;  // high watermark, last stable offset, log start
  int32_t aborted = (int32_t)load_u32(at);
  at += 4 + (aborted > 0 ? aborted * 16 : 0) + 4;  // and the preferred replica
  int32_t bytes = (int32_t)load_u32(at);
  at += 4;
  const uint8_t *end = at + (bytes > 0 ? bytes : 0);
  if (end > response + length) fail("truncated Fetch response");
  fetched_bytes += end - at;
  // The size limit may truncate the last batch.
  while (end - at >= 61 && (size_t)(end - at) >= 12 + (size_t)load_u32(at + 8)) {
    read_batch(client, at);
    at += 12 + load_u32(at + 8);
  }
}

static void read_responses(Client *client) {
  Connection *connection = &client->connection;
  size_t from = 0, length;
  const uint8_t *response;
  while ((response = next_response(connection, from, &length)) != NULL) {
    client->outstanding--;
    if (client->consumes) read_fetch_response(client, response, length);
    else read_produce_response(response);
    from += 4 + length;
  }
  connection_consume(connection, from);
}

static bool topic_has_leader(Client *client) {
  uint8_t bytes[512];
  Writer request = {.bytes = bytes};
  write_header(&request, API_METADATA, 5);
  write_u32(&request, 1);
  write_string(&request, topic);
  write_u8(&request, 1);  // allow auto-creation
  const uint8_t *at = round_trip(&client->connection, client, &request) + 4 + 4;
  uint32_t brokers = load_u32(at);
  at += 4;
  for (; brokers > 0; brokers--) {
    at += 4;                                           // node id
    at += 2 + load_u16(at) + 4;                        // host, port
    at += 2 + (load_u16(at) == 0xffff ? 0 : load_u16(at));  // rack
  }
  at += 2 + (load_u16(at) == 0xffff ? 0 : load_u16(at)) + 4;  // cluster id, controller
  at += 4;                                                    // one topic
  if (load_u16(at) != 0) return false;
  at += 2;
  at += 2 + load_u16(at) + 1;  // name, internal
  return load_u32(at) >= 1 && load_u16(at + 4) == 0;
}

static void await_topic(Client *client) {
  double deadline = now_seconds() + STALL_SECONDS;
  // Metadata can name a leader before that leader serves requests.
  for (long partition = 0; partition < partitions; partition++) {
    while ((partition == 0 && !topic_has_leader(client)) || log_end(&client->connection, client, topic, partition) < 0) {
      if (now_seconds() > deadline) fail("topic %s did not become ready", topic);
      usleep(50000);
    }
  }
}

// ------------------------------------------------------------------------------------------------ loads

static Client *clients;
static long client_count;
static long sent;

static void open_clients(long count) {
  client_count = count;
  clients = calloc((size_t)count, sizeof *clients);
  for (long i = 0; i < count; i++) connection_open(&clients[i].connection, &clients[i], (int)port);
}

static void send_more(void) {
  bool is_over = now_seconds() >= stop_at;
  if (is_over && sent < records) records = sent;
  for (long i = 0; i < client_count; i++) {
    Client *client = &clients[i];
    while (client->outstanding < in_flight && sent < records && !is_over && connection_pending(&client->connection) < 4 << 20) {
      send_produce(client);
      sent += batch;
      if (acks != 0) continue;
      client->outstanding--;
      acknowledged += batch;
    }
    connection_flush(&client->connection, client);
  }
}

// Waits up to `timeout_ms` for socket events and handles them.
static void poll_clients(int timeout_ms) {
  static double last_event_at;
  struct epoll_event events[64];
  int count = epoll_wait(poller, events, 64, timeout_ms);
  double time = now_seconds();
  if (last_event_at == 0 || count > 0) last_event_at = time;
  if (time - last_event_at > STALL_SECONDS) fail("no data received for %.0f s", STALL_SECONDS);
  for (int i = 0; i < count; i++) {
    Client *client = events[i].data.ptr;
    if (events[i].events & EPOLLOUT) connection_flush(&client->connection, client);
    if (events[i].events & ~(uint32_t)EPOLLOUT && connection_fill(&client->connection)) read_responses(client);
  }
}

static long run_produce(void) {
  while (acknowledged < records) {
    send_more();
    // At the time limit, send_more lowers `records`, and no response may be left to wait for.
    if (acks != 0 && acknowledged < records) poll_clients(1000);
  }
  return acknowledged;
}

static long run_fetch(void) {
  bool running = true;
  while (running) {
    running = false;
    for (long i = 0; i < client_count; i++) {
      if (clients[i].seen >= records * laps) continue;
      running = true;
      if (clients[i].outstanding == 0 && clients[i].offset >= (uint64_t)records) clients[i].offset = 0;
      if (clients[i].outstanding == 0) send_fetch(&clients[i]);
    }
    if (running) poll_clients(1000);
  }
  return fetched;
}

static long run_once(void) {
  Client *client = &clients[0];
  long done = 0;
  for (double sent_at = now_seconds(); done < records && sent_at < stop_at; done++) {
    send_produce(client);
    connection_flush(&client->connection, client);
    while (client->outstanding > 0) poll_clients(1000);
    double time = now_seconds();
    latency_add(time - sent_at);
    sent_at = time;
  }
  return done;
}

// If one half runs in another process, `producers` is 0 or `consumer` is NULL.
static long run_paced(long producers, Client *consumer) {
  double next_at = now_seconds();
  while (consumer != NULL ? fetched < records : acknowledged < records) {
    long first = sent;
    if (consumer != NULL && consumer->outstanding == 0) send_fetch(consumer);
    for (; producers > 0 && sent < records && next_at <= now_seconds(); sent++, next_at += 1.0 / (double)rate) {
      stamp_produce();
      send_produce(&clients[sent % producers]);
    }
    for (long i = 0; i < producers && first + i < sent; i++)
      connection_flush(&clients[(first + i) % producers].connection, &clients[(first + i) % producers]);
    poll_clients(1);
  }
  return records;
}

int main(int count, char **arguments) {
  const Option options[] = {
      {"--port", &port, NULL},           {"--topic", NULL, &topic},     {"--mode", NULL, &mode},
      {"--records", &records, NULL},     {"--size", &size, NULL},       {"--batch", &batch, NULL},
      {"--connections", &connections, NULL}, {"--in-flight", &in_flight, NULL}, {"--acks", &acks, NULL},
      {"--rate", &rate, NULL},           {"--max-bytes", &max_bytes, NULL}, {"--pid", &broker_pid, NULL},
      {"--seconds", &seconds_max, NULL}, {"--laps", &laps, NULL},       {"--partitions", &partitions, NULL},
      {"--value", NULL, &value},         {"--keys", &keys, NULL},       {NULL, NULL, NULL},
  };
  read_options(count, arguments, options);
  if (value) size = (long)strlen(value);
  bool produces = strcmp(mode, "produce") == 0, fetches = strcmp(mode, "fetch") == 0;
  bool once = strcmp(mode, "once") == 0, latency = strcmp(mode, "latency") == 0;
  bool paced = strcmp(mode, "paced") == 0, arrivals = strcmp(mode, "arrivals") == 0;
  if (!produces && !fetches && !once && !latency && !paced && !arrivals) fail("unknown mode %s", mode);
  if (records < 1 || size < 0 || size > 8 << 20 || batch < 1 || batch > 1 << 20 || connections < 1 || in_flight < 1 || rate < 1 ||
      laps < 1 || partitions < 1)
    fail("an option is out of range");
  is_stamped = latency || arrivals;
  if ((latency || paced) && size < 8) fail("latency needs records of 8 bytes or more");
  if (latency || paced || once) batch = 1;
  long producers = arrivals ? 0 : paced || latency ? connections : 1;
  if (!produces && !fetches) connections = producers + (latency || arrivals);

  alarm((unsigned)(DEADLINE_SECONDS + (paced || latency || arrivals ? (double)records / (double)rate : 0)));
  crc_prepare();
  encode_produce();
  open_clients(connections);
  await_topic(&clients[0]);
  for (long i = 0; i < client_count; i++) clients[i].consumes = fetches || arrivals || (latency && i == producers);
  Client *last = &clients[client_count - 1];
  if (is_stamped) last->offset = (uint64_t)log_end(&last->connection, last, topic, 0);
  if (arrivals) printf("ready\n"), fflush(stdout);

  Costs start = costs_now((int)broker_pid);
  stop_at = start.wall + (double)seconds_max;
  long done = produces  ? run_produce()
              : fetches ? run_fetch()
              : once    ? run_once()
                        : run_paced(producers, is_stamped ? last : NULL);
  Costs end = costs_now((int)broker_pid);
  if (arrivals) start = first_arrival;
  double seconds = end.wall - start.wall;
  double bytes = fetches ? (double)fetched_bytes : (double)done * (double)size;
  printf("{\"mode\":\"%s\",\"size\":%ld,\"batch\":%ld,\"connections\":%ld,\"inFlight\":%ld,\"acks\":%ld,", mode, size,
         batch, connections, in_flight, acks);
  printf("\"records\":%ld,\"recordsPerSecond\":%.0f,\"megabytesPerSecond\":%.1f,", done, (double)done / seconds,
         bytes / seconds / 1e6);
  print_costs(start, end, (int)broker_pid);
  if (latency_count > 0) printf(","), print_latencies();
  printf("}\n");
  return 0;
}
