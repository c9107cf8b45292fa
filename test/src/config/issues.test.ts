// The exact message for each configuration error.
import { describe, expect, it } from 'vitest';
import { configErrors, LISTENER, type Overrides } from './fixtures.ts';

type Case = readonly [title: string, text: string, lines: readonly string[], overrides?: Overrides];

const DURATIONS = 'such as "250ms", "30s", "5m", "12h", "7d" or "2w"';
const SIZES = 'such as "512B", "64KiB", "64MiB", "1GiB" (powers of 1024) or "64MB" (powers of 1000)';

function listener(more: string, bind = '127.0.0.1:1', protocol = 'kafka', name = 'a'): string {
  return `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "${bind}"\n${more}`;
}

function testCases(cases: readonly Case[]): void {
  it.each(cases.map(([title, ...rest]) => ({ title, rest })))(
    '$title',
    ({ rest: [text, lines, overrides] }) => {
      expect(configErrors(text, overrides)).toEqual(lines);
    },
  );
}

describe('the document', () => {
  testCases([
    [
      'an empty list of listeners',
      'listener = []',
      ['polylog.toml:1: listener: is missing (add a [[listener]] with name, protocol and bind)'],
    ],
    [
      'invalid TOML',
      '[server]\nnode_id = = 1\n',
      [expect.stringMatching(/^polylog\.toml:2: invalid TOML: .+ \(column \d+\)$/) as unknown as string],
    ],
    [
      'a duplicate key',
      'a = 1\na = 2',
      ['polylog.toml:2: invalid TOML: defining a key multiple times is invalid (column 1)'],
    ],
    [
      'a repeated section',
      '[log]\r\n[mqtt]  # devices\r\nqueues = true\r\n\r\n[mqtt]\r\ncommand_lifetime = "2d"\r\n',
      [
        'polylog.toml:5: invalid TOML: defining a key multiple times is invalid ([mqtt] is already on line 2; move these keys there)',
      ],
    ],
    [
      'a table instead of a value',
      `${LISTENER}[log]\nlevel.x = 1`,
      ['polylog.toml:6: log.level: must be one of debug, info, warn, error, not a table'],
    ],
    [
      'a table instead of an array of tables',
      '[listener]\nname = "x"',
      ['polylog.toml:1: listener: must be an array of tables, not a table'],
    ],
    [
      'a value instead of a section',
      `kafka = 3\n${LISTENER}`,
      ['polylog.toml:1: kafka: must be a table, not 3'],
    ],
  ]);
});

describe('unknown keys', () => {
  testCases([
    [
      'a typo',
      `${LISTENER}[mqtt]\nmax_paket_size = "1MiB"`,
      ['polylog.toml:6: mqtt.max_paket_size: unknown key (did you mean max_packet_size?)'],
    ],
    [
      'words in another order',
      `${LISTENER}[mqtt]\npacket_size_max = "1MiB"`,
      ['polylog.toml:6: mqtt.packet_size_max: unknown key (did you mean max_packet_size?)'],
    ],
    [
      'the right key in the wrong section',
      `${LISTENER}[server]\nflush_timeout = "3s"`,
      ['polylog.toml:6: server.flush_timeout: unknown key (did you mean storage.flush_timeout?)'],
    ],
    [
      'a prefix of a key',
      `${LISTENER}[mqtt]\nkeepalive = "5m"`,
      ['polylog.toml:6: mqtt.keepalive: unknown key (did you mean keepalive_max?)'],
    ],
    [
      'no similar key',
      `${LISTENER}[log]\ncolour = true`,
      ['polylog.toml:6: log.colour: unknown key (valid keys: level, format)'],
    ],
    ['a section', `${LISTENER}[mqt]\nx = 1\n`, ['polylog.toml:5: mqt: unknown key (did you mean mqtt?)']],
    [
      'inside a listener',
      listener('limit = { connections = 3 }'),
      ['polylog.toml:5: listener.a.limit: unknown key (did you mean limits?)'],
    ],
    [
      'inside an inline table over several lines',
      listener('limits = {\n  connection = 3 }'),
      ['polylog.toml:6: listener.a.limits.connection: unknown key (did you mean connections?)'],
    ],
    [
      "Kafka's topic configs",
      `${LISTENER}[topics]\nconfig = { "segment.byte" = 5 }`,
      ['polylog.toml:6: topics.config.segment.byte: unknown key (did you mean segment.bytes?)'],
    ],
    [
      'prototype names',
      `${LISTENER}[log]\nconstructor = 1\n__proto__ = 2`,
      [
        'polylog.toml:6: log.constructor: unknown key (valid keys: level, format)',
        'polylog.toml:7: log.__proto__: unknown key (valid keys: level, format)',
      ],
    ],
  ]);
});

describe('values', () => {
  testCases([
    [
      'a duration without a unit',
      `${LISTENER}[kafka]\nfetch_max_wait = 30`,
      [`polylog.toml:6: kafka.fetch_max_wait: must be a duration, not 30 (${DURATIONS})`],
    ],
    [
      'an invalid duration',
      `${LISTENER}[kafka]\nfetch_max_wait = "30 moons"`,
      [`polylog.toml:6: kafka.fetch_max_wait: must be a duration ${DURATIONS}, not "30 moons"`],
    ],
    [
      'a duration out of bounds',
      `${LISTENER}[kafka]\nfetch_max_wait = "90d"`,
      ['polylog.toml:6: kafka.fetch_max_wait: must be from 1ms to 1d, not "90d"'],
    ],
    [
      'a size without a unit',
      `${LISTENER}[kafka]\nrequest_size_max = "100"`,
      [`polylog.toml:6: kafka.request_size_max: must be a size ${SIZES}, not "100"`],
    ],
    [
      'a size out of bounds',
      `${LISTENER}[kafka]\nrequest_size_max = "3B"`,
      ['polylog.toml:6: kafka.request_size_max: must be from 1KiB to 1GiB, not "3B"'],
    ],
    [
      'an invalid topic config size',
      `${LISTENER}[topics]\nconfig = { "segment.bytes" = "x" }`,
      [`polylog.toml:6: topics.config.segment.bytes: must be bytes or a size ${SIZES}, not "x"`],
    ],
    [
      'an invalid topic config duration',
      `${LISTENER}[topics]\nconfig = { "retention.ms" = "a week" }`,
      [
        `polylog.toml:6: topics.config.retention.ms: must be milliseconds or a duration ${DURATIONS}, not "a week"`,
      ],
    ],
    [
      'a topic config duration below the minimum',
      `${LISTENER}[topics]\nconfig = { "retention.ms" = -2 }`,
      [
        'polylog.toml:6: topics.config.retention.ms: must be from -1 to 9223372036854775807 milliseconds, not -2',
      ],
    ],
    [
      'flush_messages below 1',
      `${LISTENER}[storage]\nflush_messages = 0`,
      ['polylog.toml:6: storage.flush_messages: must be at least 1, not 0'],
    ],
    [
      'a Kafka size out of bounds',
      `${LISTENER}[topics]\nconfig = { "max.message.bytes" = -1 }`,
      ['polylog.toml:6: topics.config.max.message.bytes: must be from 1 to 2147483647 bytes, not -1'],
    ],
    [
      'a number too small',
      `${LISTENER}[topics]\npartitions = 0`,
      ['polylog.toml:6: topics.partitions: must be at least 1, not 0'],
    ],
    [
      'a number too large',
      `${LISTENER}[mqtt]\nreceive_maximum = 65_536`,
      ['polylog.toml:6: mqtt.receive_maximum: must be at most 65535, not 65536'],
    ],
    [
      'a fraction',
      `${LISTENER}[topics]\npartitions = 1.5`,
      ['polylog.toml:6: topics.partitions: must be an integer, not 1.5'],
    ],
    [
      'an invalid boolean',
      `${LISTENER}[topics]\nauto_create = "yes"`,
      ['polylog.toml:6: topics.auto_create: must be true or false, not "yes"'],
    ],
    [
      'a number instead of a string',
      `${LISTENER}[server]\nrack = 5`,
      ['polylog.toml:6: server.rack: must be a string, not 5'],
    ],
    [
      'an empty string',
      `${LISTENER}[server]\ndata_dir = ""`,
      ['polylog.toml:6: server.data_dir: must not be empty'],
    ],
    [
      'a date',
      `${LISTENER}[server]\nnode_id = 1979-05-27`,
      ['polylog.toml:6: server.node_id: must be an integer, not a date'],
    ],
    [
      'an unknown enum value',
      `${LISTENER}[log]\nlevel = "inf"\nformat = "xml"`,
      [
        'polylog.toml:6: log.level: must be one of debug, info, warn, error, not "inf" (did you mean info?)',
        'polylog.toml:7: log.format: must be one of text, json, not "xml"',
      ],
    ],
    [
      'an illegal topic name',
      `${LISTENER}[[topic]]\nname = "a/b"`,
      [
        'polylog.toml:6: topic.a/b.name: must be 1 to 249 characters from A-Z a-z 0-9 . _ - and neither "." nor "..", not "a/b"',
      ],
    ],
    [
      'control characters stay on one line',
      `${LISTENER}[log]\nlevel = "a\\nb\\u001b[31m"`,
      ['polylog.toml:6: log.level: must be one of debug, info, warn, error, not "a\\nb\\u001b[31m"'],
    ],
  ]);
});

describe('listeners', () => {
  testCases([
    [
      'several errors in one listener',
      '[[listener]]\nnam = "x"\nprotocol = "amqp"\nbind = "9092"',
      [
        'polylog.toml:1: listener[0].name: is missing',
        'polylog.toml:2: listener[0].nam: unknown key (did you mean name?)',
        'polylog.toml:3: listener[0].protocol: must be one of kafka, mqtt, mqtt-ws, http, peer, not "amqp"',
        'polylog.toml:4: listener[0].bind: must be "host:port", not "9092" (such as "127.0.0.1:9092", "0.0.0.0:9092" or "[::1]:9092"; port 0 selects a free port)',
      ],
    ],
    [
      'a public address without anonymous',
      listener('', '0.0.0.0:9092'),
      [
        'polylog.toml:4: listener.a.bind: 0.0.0.0:9092 is reachable from other machines without authentication (set auth, bind 127.0.0.1, or allow all clients with anonymous = true)',
      ],
    ],
    [
      'a public IPv6 address without anonymous',
      listener('', '[::]:9092', 'mqtt'),
      [
        'polylog.toml:4: listener.a.bind: [::]:9092 is reachable from other machines without authentication (set auth, bind 127.0.0.1, or allow all clients with anonymous = true)',
      ],
    ],
    [
      'anonymous = false',
      listener('anonymous = false'),
      ['polylog.toml:5: listener.a.anonymous: false would reject every client (set auth)'],
    ],
    [
      'a wildcard advertised',
      listener('anonymous = true\nadvertised = "0.0.0.0:9092"'),
      [
        'polylog.toml:6: listener.a.advertised: cannot advertise the wildcard address 0.0.0.0:9092 (set the address that clients use, or remove this key to advertise the address they connected to)',
      ],
    ],
    [
      'port 0 advertised',
      listener('advertised = "x:0"'),
      [
        'polylog.toml:5: listener.a.advertised: must have a port other than 0 (remove this key to advertise the address that each client connected to)',
      ],
    ],
    [
      'an invalid advertised address',
      listener('advertised = "https://x:1"'),
      [
        'polylog.toml:5: listener.a.advertised: must be "host:port", not "https://x:1" (the address that clients use, such as "broker.example:9092")',
      ],
    ],
    [
      'advertised on an MQTT listener',
      listener('advertised = "x:1"', '127.0.0.1:1', 'mqtt'),
      ['polylog.toml:5: listener.a.advertised: does not apply to mqtt (Kafka and peer listeners only)'],
    ],
    [
      'tcp_keepalive on a Kafka listener',
      listener('tcp_keepalive = "3m"'),
      ['polylog.toml:5: listener.a.tcp_keepalive: does not apply to kafka (MQTT listeners only)'],
    ],
    [
      'invalid hosts',
      listener('hosts = ["hub.example", "::1"]\n') +
        listener('hosts = ["10.0.0.7", "hub.example:80"]', '127.0.0.1:2', 'http', 'b'),
      [
        'polylog.toml:5: listener.a.hosts: does not apply to kafka (HTTP listeners only)',
        'polylog.toml:10: listener.b.hosts: "hub.example:80" is not a valid host name (such as "hub.example", without a port)',
      ],
    ],
    [
      'a duplicate name',
      listener('') + listener('', '127.0.0.1:2'),
      ['polylog.toml:6: listener.a.name: duplicate [[listener]] name "a"'],
    ],
    [
      'a port conflict',
      listener('') + listener('anonymous = true', '0.0.0.0:1', 'mqtt', 'b'),
      [
        'polylog.toml:8: listener.b.bind: 0.0.0.0:1 conflicts with listener a (127.0.0.1:1) (use a different port)',
      ],
    ],
    [
      'one mistake does not hide another',
      `${listener('', '0.0.0.0:1')}[[listener]]\nname = "b"\nbind = "x"`,
      [
        'polylog.toml:4: listener.a.bind: 0.0.0.0:1 is reachable from other machines without authentication (set auth, bind 127.0.0.1, or allow all clients with anonymous = true)',
        'polylog.toml:5: listener.b.protocol: is missing (one of kafka, mqtt, mqtt-ws, http, peer)',
        'polylog.toml:7: listener.b.bind: must be "host:port", not "x" (such as "127.0.0.1:9092", "0.0.0.0:9092" or "[::1]:9092"; port 0 selects a free port)',
      ],
    ],
  ]);
});

describe('topics and groups', () => {
  testCases([
    [
      'more partitions than allowed',
      `${LISTENER}[topics]\npartitions = 20\npartitions_max = 10`,
      ['polylog.toml:6: topics.partitions: must be at most partitions_max, which is 10'],
    ],
    [
      'a duplicate topic',
      `${LISTENER}[[topic]]\nname = "x"\npartitions = 10001\n[[topic]]\nname = "x"`,
      [
        'polylog.toml:7: topic.x.partitions: must be at most topics.partitions_max, which is 10000',
        'polylog.toml:9: topic.x.name: duplicate [[topic]] name "x"',
      ],
    ],
    [
      'a topic that is its own rejects topic',
      `${LISTENER}[[topic]]\nname = "a"\nconfig = { "polylog.schema.rejects.topic" = "a" }`,
      [
        'polylog.toml:7: topic.a.config.polylog.schema.rejects.topic: topic "a" cannot be its own rejects topic; name another one in polylog.schema.rejects.topic',
      ],
    ],
    [
      'reserved and colliding names',
      `${LISTENER}[[topic]]\nname = "__mqtt_x"\n[[topic]]\nname = "a.b"\n[[topic]]\nname = "a_b"`,
      [
        'polylog.toml:6: topic.__mqtt_x.name: "__mqtt_x" is reserved for internal use (choose another name)',
        'polylog.toml:10: topic.a_b.name: "a_b" collides with "a.b" (Kafka treats "." and "_" in topic names as equivalent)',
      ],
    ],
    [
      'a minimum session timeout above the maximum',
      `${LISTENER}[kafka]\ngroup_min_session_timeout = "2h"`,
      ['polylog.toml:6: kafka.group_min_session_timeout: must not be longer than group_max_session_timeout'],
    ],
    [
      'a heartbeat interval equal to the session timeout',
      `${LISTENER}[kafka]\ngroup_consumer_heartbeat_interval = "45s"`,
      [
        'polylog.toml:6: kafka.group_consumer_heartbeat_interval: must be shorter than group_consumer_session_timeout',
      ],
    ],
  ]);
});

describe('the environment', () => {
  testCases([
    [
      'an unset variable',
      `${LISTENER}[server]\ndata_dir = "\${NOPE}/x"`,
      [
        `polylog.toml:6: server.data_dir: environment variable NOPE is not set (set it or write "\${NOPE:default}")`,
      ],
    ],
    [
      'an unset secret',
      `${LISTENER}[cluster]\nsecret = "\${PEER_SECRET}"\nname = "a"\netcd.endpoints = ["127.0.0.1:2379"]\n[[listener]]\nname = "peer"\nprotocol = "peer"\nbind = "127.0.0.1:7000"`,
      ['polylog.toml:6: cluster.secret: environment variable PEER_SECRET is not set (set it to the secret)'],
    ],
    [
      'an unterminated variable',
      `${LISTENER}[server]\nrack = "\${oops"`,
      [
        `polylog.toml:6: server.rack: "\${" does not start a valid variable reference (write "\${NAME}" or "\${NAME:default}", or escape it as "$\${")`,
      ],
    ],
    [
      'a non-numeric variable',
      `${LISTENER}[server]\nnode_id = "\${ID}"`,
      ['polylog.toml:6: server.node_id: must be an integer, not "x7"'],
      { environment: { ID: 'x7' } },
    ],
    [
      'an unknown override',
      LISTENER,
      [
        'POLYLOG__LISTENER__kafka__BND: unknown key (did you mean POLYLOG__LISTENER__kafka__BIND?)',
        'POLYLOG__MQT__KEEPALIVE_MAX: unknown key (did you mean POLYLOG__MQTT__KEEPALIVE_MAX?)',
      ],
      { environment: { POLYLOG__MQT__KEEPALIVE_MAX: '5s', POLYLOG__LISTENER__kafka__BND: 'x' } },
    ],
    [
      'an unknown array element',
      LISTENER,
      [
        'POLYLOG__LISTENER__mqtt__BIND: no [[listener]] is named "mqtt" (valid names: kafka)',
        'POLYLOG__TOPIC__a__PARTITIONS: no [[topic]] is named "a" (the file has none)',
      ],
      { environment: { POLYLOG__LISTENER__mqtt__BIND: 'x', POLYLOG__TOPIC__a__PARTITIONS: '3' } },
    ],
    [
      'a table',
      LISTENER,
      ['POLYLOG__LOG: is a table, not a value (set one of its keys: level, format)'],
      { environment: { POLYLOG__LOG: 'debug' } },
    ],
    [
      'a wrong value',
      LISTENER,
      ['POLYLOG__TOPICS__PARTITIONS: topics.partitions: must be an integer, not "many"'],
      { environment: { POLYLOG__TOPICS__PARTITIONS: 'many' } },
    ],
  ]);
});

describe('flags', () => {
  testCases([
    [
      'an unknown key',
      LISTENER,
      ['--set kafka.fetch_max_wai: unknown key (did you mean kafka.fetch_max_wait?)'],
      {
        settings: ['kafka.fetch_max_wai=3s'],
      },
    ],
    [
      'no similar key',
      LISTENER,
      ['--set log.colour: unknown key (valid keys: level, format)'],
      { settings: ['log.colour=x'] },
    ],
    [
      'no value',
      LISTENER,
      ['--set log.level: has no value (write --set section.key=value)'],
      {
        settings: ['log.level'],
      },
    ],
    [
      'a wrong value',
      LISTENER,
      ['--set listener.kafka.limits.connections: must be at least 1, not 0'],
      {
        settings: ['listener.kafka.limits.connections=0'],
      },
    ],
  ]);
});

describe('mappings', () => {
  const rule = (more: string) => `[[mapping]]\n${more}\n`;
  const first = rule('match = "device/{id}/state"\ntopic = "states"\nkey = "{id}"');
  testCases([
    ['valid rules', `${LISTENER}${first}${rule('preset = "dotted"')}`, []],
    [
      'no match',
      `${LISTENER}${rule('topic = "a"')}`,
      [
        'polylog.toml:5: mapping[0].match: is missing (set a topic filter such as "plant/{site}/#", or use a preset)',
      ],
    ],
    [
      'an unknown capture',
      `${LISTENER}${rule('match = "a/{b}"\nkey = "{c}"')}`,
      [
        'polylog.toml:7: mapping[0].key: {c} is not captured by match (available: {b}, {mqttTopic}, {clientId}, {user})',
      ],
    ],
    [
      'an illegal name',
      `${LISTENER}${rule('match = "a/{b}"\ntopic = "a/{b}"')}`,
      ['polylog.toml:7: mapping[0].topic: "a/{b}" is not a valid topic name (A-Z a-z 0-9 . _ -)'],
    ],
    [
      'an unreachable rule',
      `${LISTENER}${rule('match = "#"')}${first}`,
      [
        'polylog.toml:8: mapping[1].match: "device/{id}/state" is unreachable: mapping[0] ("#") comes first and matches all of its topics (the first matching rule wins; put the narrower rule first)',
      ],
    ],
    [
      'an ambiguous reverse mapping',
      `${LISTENER}${first}${rule('match = "sensor/{id}/state"\ntopic = "states"\nkey = "{id}"')}`,
      [
        'polylog.toml:11: mapping[1].topic: ambiguous reverse mapping: this rule and mapping[0] ("device/{id}/state") can produce the same Kafka topic and key (use a distinct topic or key, or set direction = "in" on one of the rules)',
      ],
    ],
    [
      'an invalid QoS',
      `${LISTENER}${rule('match = "a"\nqos = 3')}`,
      ['polylog.toml:7: mapping[0].qos: must be 0, 1 or 2, not 3'],
    ],
  ]);
});
