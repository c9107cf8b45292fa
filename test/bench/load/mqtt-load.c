// MQTT 3.1.1 and 5 load generator. Prints the result as one line of JSON.
//
//   mqtt-load --port N [--publishers N] [--subscribers N] [--qos 0|1|2] [--version 4|5] [--size BYTES | --value TEXT]
//             [--messages N (of all publishers)] [--seconds N] [--window N] [--topic T] [--rate PER_SECOND]
//             [--idle CONNECTIONS] [--filters N] [--pid BROKER]
//             [--first-levels N] [--in-flight N] [--retain 0|1] [--subscribe all|pairs|shared]
//
// --first-levels gives each publisher its own topic, under one of N first levels; subscribers use a wildcard.
// --subscribe pairs gives each subscriber one publisher's topic; shared puts all subscribers in one shared subscription.
// --in-flight limits each publisher's unacknowledged messages.
// --idle opens idle connections first; idleConnectionKiB is the broker's memory growth per connection.
// --filters adds a client with that many non-matching subscriptions.
// With --publishers 0, prints `ready` and times --messages from the first arrival. Latency is sampled for payloads
// that start with the sender's CLOCK_MONOTONIC time (a double, in seconds).
// residentGrowthMiB is the broker's memory growth over the last two thirds of the run.
//
// The loop is closed: no publisher is more than --window messages ahead of the slowest subscriber (or, without
// subscribers, of its own acknowledgements), so queues stay bounded. Use --rate to measure latency at a
// fixed message rate.
// Build: cc -O2 -o mqtt-load mqtt-load.c
#define _GNU_SOURCE
#include "load.h"

enum {
  CONNECT = 1, CONNACK = 2, PUBLISH = 3, PUBACK = 4, PUBREC = 5, PUBREL = 6, PUBCOMP = 7, SUBSCRIBE = 8, SUBACK = 9
};

static const char *topic = "bench/device/0001/telemetry", *subscribe = "all", *value = NULL;
static long port = 1883, publishers = 1, subscribers = 1, qos = 0, version = 4, size = 64, messages = 100000,
            window = 1000, rate = 0, seconds_max = 100, idle = 0, filters = 0, broker_pid = 0, first_levels = 0,
            in_flight = 60000, retain = 0;
// The number of subscribers that receive each message.
static long copies;

typedef struct {
  Connection connection;
  bool publishes, idles, filters, ready;
  long acknowledged_filters;
  long sent, acknowledged, received;
  uint16_t packet_id;
  uint8_t *publish_packet;
} Client;

static Client *clients;
static long client_count, ready_count, sent_total, acknowledged_total, received_total;

static Costs first_arrival;

// The same for all publishers, whose topics have equal lengths.
static size_t publish_length, packet_id_at, payload_at;

// --------------------------------------------------------------------------------------------- packets

static size_t write_remaining_length(uint8_t *at, size_t value) {
  size_t length = 0;
  do {
    at[length] = (uint8_t)(value % 128);
    value /= 128;
    if (value > 0) at[length] |= 128;
    length++;
  } while (value > 0);
  return length;
}

static size_t write_text(uint8_t *at, const char *text) {
  size_t length = strlen(text);
  store_u16(at, (uint32_t)length);
  memcpy(at + 2, text, length);
  return length + 2;
}

static void send_packet(Client *client, uint8_t first, const uint8_t *body, size_t length) {
  uint8_t head[5] = {first};
  connection_put(&client->connection, head, 1 + write_remaining_length(head + 1, length));
  connection_put(&client->connection, body, length);
  connection_flush(&client->connection, client);
}

static void send_connect(Client *client, long number) {
  uint8_t body[128];
  char client_id[64];
  size_t length = write_text(body, "MQTT");
  body[length++] = (uint8_t)version;
  body[length++] = 2;  // clean start
  store_u16(body + length, 0);  // no keepalive
  length += 2;
  if (version == 5) body[length++] = 0;  // no properties
  snprintf(client_id, sizeof client_id, "load-%d-%ld", (int)getpid(), number);
  length += write_text(body + length, client_id);
  send_packet(client, CONNECT << 4, body, length);
}

static const char *topic_of(long publisher) {
  static char name[480];
  if (first_levels == 0) return topic;
  snprintf(name, sizeof name, "%s-%05ld/device-%05ld/state", topic, publisher % first_levels, publisher);
  return name;
}

static const char *filter_of(long subscriber) {
  if (first_levels == 0 || strcmp(subscribe, "pairs") == 0) return topic_of(subscriber);
  return strcmp(subscribe, "shared") == 0 ? "$share/load/+/+/state" : "+/+/state";
}

static void send_subscribe(Client *client) {
  uint8_t body[512];
  size_t length = 0;
  store_u16(body, 1);
  length += 2;
  if (version == 5) body[length++] = 0;
  length += write_text(body + length, filter_of(client - clients - publishers));
  body[length++] = (uint8_t)qos;
  send_packet(client, SUBSCRIBE << 4 | 2, body, length);
}

#define FILTERS_PER_SUBSCRIBE 100

// Subscribes to the next batch of --filters, starting at index `first`.
static void send_filters(Client *client, long first) {
  static uint8_t body[FILTERS_PER_SUBSCRIBE * 64];
  char filter[48];
  size_t length = 2;
  store_u16(body, (uint32_t)(first / FILTERS_PER_SUBSCRIBE % 65535) + 1);
  if (version == 5) body[length++] = 0;
  for (long i = first; i < filters && i < first + FILTERS_PER_SUBSCRIBE; i++) {
    snprintf(filter, sizeof filter, "filters/%ld/+/of/%ld", i % 1000, i);
    length += write_text(body + length, filter);
    body[length++] = (uint8_t)qos;
  }
  send_packet(client, SUBSCRIBE << 4 | 2, body, length);
}

// Encodes the PUBLISH once. Each send overwrites its packet identifier and timestamp.
static uint8_t *encode_publish(const char *name) {
  size_t body = 2 + strlen(name) + (qos > 0 ? 2 : 0) + (version == 5 ? 1 : 0) + (size_t)size;
  uint8_t *publish_packet = reserve(NULL, body + 16);
  publish_packet[0] = (uint8_t)(PUBLISH << 4 | qos << 1 | retain);
  size_t length = 1 + write_remaining_length(publish_packet + 1, body);
  length += write_text(publish_packet + length, name);
  packet_id_at = length;
  if (qos > 0) length += 2;
  if (version == 5) publish_packet[length++] = 0;
  payload_at = length;
  if (value) memcpy(publish_packet + length, value, (size_t)size);
  else memset(publish_packet + length, 'x', (size_t)size);
  publish_length = length + (size_t)size;
  return publish_packet;
}

static void send_publish(Client *client) {
  uint8_t *publish_packet = client->publish_packet;
  if (qos > 0) {
    client->packet_id = client->packet_id == 65535 ? 1 : client->packet_id + 1;
    store_u16(publish_packet + packet_id_at, client->packet_id);
  }
  if (size >= 8 && !value) {
    double time = now_seconds();
    memcpy(publish_packet + payload_at, &time, sizeof time);
  }
  connection_put(&client->connection, publish_packet, publish_length);
  client->sent++;
  sent_total++;
}

// ------------------------------------------------------------------------------------------- responses

static void on_publish(Client *client, const uint8_t *packet, const uint8_t *body) {
  int delivered_qos = packet[0] >> 1 & 3;
  size_t at = 2 + load_u16(body);
  if (delivered_qos > 0) {
    uint8_t acknowledgement[4] = {(uint8_t)((delivered_qos == 1 ? PUBACK : PUBREC) << 4), 2, body[at], body[at + 1]};
    connection_put(&client->connection, acknowledgement, sizeof acknowledgement);
    at += 2;
  }
  if (packet[0] & 1) return;  // retained by an earlier run
  if (version == 5) {  // skip the properties
    size_t properties = 0;
    for (int shift = 0; shift < 28; shift += 7) {
      uint8_t byte = body[at++];
      properties |= (size_t)(byte & 127) << shift;
      if (byte < 128) break;
    }
    at += properties;
  }
  if (received_total == 0) first_arrival = costs_now((int)broker_pid);
  client->received++;
  received_total++;
  // Reading the clock is costly, so sample one message in 16 unless the rate is fixed.
  if (size < 8 || (rate == 0 && received_total % 16 != 0)) return;
  double sent_at;
  memcpy(&sent_at, body + at, sizeof sent_at);
  double time = now_seconds();
  if (is_stamp(sent_at, time)) latency_add(time - sent_at);
}

static void on_packet(Client *client, const uint8_t *packet, const uint8_t *body) {
  switch (packet[0] >> 4) {
    case CONNACK:
      if (body[1] != 0) fail("CONNECT failed with code %d", body[1]);
      if (client->filters) {
        send_filters(client, 0);
        break;
      }
      if (!client->publishes && !client->idles) {
        send_subscribe(client);
        break;
      }
      client->ready = true;
      ready_count++;
      break;
    case SUBACK:
      client->acknowledged_filters += FILTERS_PER_SUBSCRIBE;
      if (client->filters && client->acknowledged_filters < filters) {
        send_filters(client, client->acknowledged_filters);
        break;
      }
      client->ready = true;
      ready_count++;
      break;
    case PUBREC:
    case PUBREL: {
      uint8_t response[4] = {packet[0] >> 4 == PUBREC ? PUBREL << 4 | 2 : PUBCOMP << 4, 2, body[0], body[1]};
      connection_put(&client->connection, response, sizeof response);
      break;
    }
    case PUBACK:
    case PUBCOMP:
      client->acknowledged++;
      acknowledged_total++;
      break;
    case PUBLISH:
      on_publish(client, packet, body);
      break;
    default:
      fail("an unexpected packet of type %d", packet[0] >> 4);
  }
}

static void read_packets(Client *client) {
  Connection *connection = &client->connection;
  size_t from = 0;
  for (;;) {
    const uint8_t *packet = connection->input + from;
    size_t available = connection->input_length - from, head = 1, length = 0;
    bool complete = false;
    for (int shift = 0; shift < 28 && head < available && !complete; shift += 7) {
      length |= (size_t)(packet[head] & 127) << shift;
      complete = packet[head++] < 128;
    }
    if (!complete || available - head < length) break;
    on_packet(client, packet, packet + head);
    from += head + length;
  }
  connection_consume(connection, from);
  connection_flush(connection, client);
}

// ------------------------------------------------------------------------------------------------- load

static long slowest_received(void) {
  if (copies == 1) return received_total;
  long slowest = sent_total;
  for (long i = publishers; i < publishers + subscribers; i++)
    if (clients[i].received < slowest) slowest = clients[i].received;
  return slowest;
}

static void publish_more(double started_at) {
  long per_publisher = publishers > 0 ? messages / publishers : 0;
  // All publishers share one window: messages sent but not yet received by the slowest subscriber.
  long ahead = sent_total - slowest_received();
  long due = rate > 0 ? (long)((now_seconds() - started_at) * (double)rate) - sent_total : messages;
  // At a fixed rate, divide the due messages among the publishers and rotate the starting publisher.
  static long first;
  long burst_max = rate > 0 && publishers > 0 ? due / publishers + 1 : window;
  first++;
  for (long i = 0; i < publishers; i++) {
    Client *client = &clients[(first + i) % publishers];
    long burst = 0;
    while (client->sent < per_publisher && burst < burst_max && due > 0 && (subscribers == 0 || ahead < window) &&
           (qos == 0 || client->sent - client->acknowledged < in_flight) &&
           connection_pending(&client->connection) < 256 * 1024) {
      send_publish(client);
      burst++;
      ahead++;
      due--;
      if (burst % 64 == 0) connection_flush(&client->connection, client);
    }
    connection_flush(&client->connection, client);
  }
}

static void poll_clients(int timeout_ms) {
  static double last_event_at;
  struct epoll_event events[64];
  int count = epoll_wait(poller, events, 64, timeout_ms);
  double time = now_seconds();
  if (last_event_at == 0 || count > 0) last_event_at = time;
  if (time - last_event_at > STALL_SECONDS)
    fail("no data received for %.0f s: %ld sent, %ld acknowledged, %ld received", STALL_SECONDS, sent_total,
         acknowledged_total, received_total);
  for (int i = 0; i < count; i++) {
    Client *client = events[i].data.ptr;
    if (events[i].events & EPOLLOUT) connection_flush(&client->connection, client);
    if (events[i].events & ~(uint32_t)EPOLLOUT && connection_fill(&client->connection)) read_packets(client);
  }
}

static void open_client(Client *client, long number) {
  connection_open(&client->connection, client, (int)port);
  send_connect(client, number);
}

static void await_ready(long count) {
  while (ready_count < count) poll_clients(1000);
}

// Connects 100 at a time so that the listen backlog does not overflow. Returns KiB per connection.
static double open_idle(Client *idlers) {
  double before = process_resident_mib((int)broker_pid);
  for (long i = 0; i < idle; i++) {
    idlers[i].idles = true;
    open_client(&idlers[i], 1000000 + i);
    if (i % 100 == 99) await_ready(i + 1);
  }
  await_ready(idle);
  return idle == 0 ? 0 : (process_resident_mib((int)broker_pid) - before) * 1024 / (double)idle;
}

int main(int count, char **arguments) {
  const Option options[] = {
      {"--port", &port, NULL},         {"--publishers", &publishers, NULL}, {"--subscribers", &subscribers, NULL},
      {"--qos", &qos, NULL},           {"--version", &version, NULL},       {"--size", &size, NULL},
      {"--messages", &messages, NULL}, {"--window", &window, NULL},         {"--topic", NULL, &topic},
      {"--rate", &rate, NULL},         {"--pid", &broker_pid, NULL},        {"--seconds", &seconds_max, NULL},
      {"--idle", &idle, NULL},         {"--filters", &filters, NULL},       {"--first-levels", &first_levels, NULL},
      {"--retain", &retain, NULL},     {"--in-flight", &in_flight, NULL},   {"--subscribe", NULL, &subscribe},
      {"--value", NULL, &value},       {NULL, NULL, NULL},
  };
  read_options(count, arguments, options);
  if (value) size = (long)strlen(value);
  if (qos < 0 || qos > 2 || (version != 4 && version != 5) || publishers < 0 || subscribers < 0 || size < 0 ||
      size > 1 << 20 || window < 1 || window > 60000 || messages < publishers || strlen(topic) > 400 || idle < 0 ||
      idle > 60000 || filters < 0 || filters > 1000000 || publishers + subscribers < 1)
    fail("an option is out of range");

  alarm((unsigned)(DEADLINE_SECONDS + (rate > 0 ? (double)messages / (double)rate : 0)));
  if (in_flight > window) in_flight = window;
  copies = strcmp(subscribe, "all") == 0 ? subscribers : 1;
  allow_many_files();
  Client *idlers = calloc((size_t)idle + 1, sizeof *idlers);
  double idle_kib = open_idle(idlers);
  client_count = publishers + subscribers + (filters > 0);
  clients = calloc((size_t)client_count, sizeof *clients);
  for (long i = 0; i < client_count; i++) {
    clients[i].publishes = i < publishers;
    clients[i].filters = i == publishers + subscribers;
    if (i < publishers) clients[i].publish_packet = encode_publish(topic_of(i));
    open_client(&clients[i], i);
    if (i % 50 == 49) await_ready(idle + i + 1);
  }
  await_ready(idle + client_count);
  if (publishers == 0) printf("ready\n"), fflush(stdout);

  long to_send = publishers > 0 ? messages / publishers * publishers : 0;
  long to_receive = (publishers > 0 ? to_send : messages) * copies;
  double expected_seconds = rate > 0 ? (double)messages / (double)rate : (double)seconds_max, resident_early = 0;
  Costs start = costs_now((int)broker_pid);
  while (sent_total < to_send || received_total < to_receive || (qos > 0 && acknowledged_total < to_send)) {
    // Stop publishing at the time limit.
    if (sent_total < to_send && now_seconds() - start.wall >= (double)seconds_max)
      to_send = sent_total, to_receive = to_send * copies;
    if (sent_total < to_send) publish_more(start.wall);
    if (resident_early == 0 && now_seconds() - start.wall > expected_seconds / 3)
      resident_early = process_resident_mib((int)broker_pid);
    if (sent_total < to_send || received_total < to_receive || qos > 0) poll_clients(rate > 0 ? 1 : 100);
  }
  Costs end = costs_now((int)broker_pid);
  if (publishers == 0) start = first_arrival;
  double seconds = end.wall - start.wall;
  printf("{\"mode\":\"mqtt\",\"qos\":%ld,\"version\":%ld,\"publishers\":%ld,\"subscribers\":%ld,\"size\":%ld,", qos,
         version, publishers, subscribers, size);
  printf("\"window\":%ld,\"records\":%ld,\"delivered\":%ld,\"recordsPerSecond\":%.0f,\"deliveredPerSecond\":%.0f,",
         window, publishers > 0 ? sent_total : received_total, received_total,
         (double)(publishers > 0 ? sent_total : received_total) / seconds, (double)received_total / seconds);
  print_costs(start, end, (int)broker_pid);
  if (idle > 0) printf(",\"idleConnectionKiB\":%.1f", idle_kib);
  if (resident_early > 0)
    printf(",\"residentGrowthMiB\":%.1f", process_resident_mib((int)broker_pid) - resident_early);
  if (latency_count > 0) printf(","), print_latencies();
  printf("}\n");
  return 0;
}
