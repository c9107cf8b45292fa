// Probes of `[mqtt]` and `[[mapping]]`, with clients that stay connected across the reload.

import type { IPublishPacket } from 'mqtt-packet';
import { expect } from 'vitest';
import { DEVICE_ROLES } from '../../../../protocols/mapping/device-templates.ts';
import { deviceTopicsOf } from '../../../../protocols/mapping/device-topics.ts';
import { mappingOf } from '../../../../protocols/mapping/hub-mapping.ts';
import { subscribe } from '../../../helpers/mqtt-operations.ts';
import { recordBatch } from '../../../helpers/raw-kafka.ts';
import type { RawMqtt } from '../../../helpers/raw-mqtt.ts';
import { batchOf, produce } from './kafka.ts';
import {
  each,
  messages,
  POLL,
  type ProbedHub,
  type Probes,
  pending,
  probe,
  publish,
  reasonOf,
} from './probe.ts';

const NOT_AUTHORIZED = 0x87;
const QUOTA_EXCEEDED = 0x97;
const TOPIC_NAME_INVALID = 0x90;
const FILTER_INVALID = 0x8f;
const other = (title: string) => ({ file: 'protocols/mqtt/reconfiguring.test.ts', title });

const withClient =
  (use: (client: RawMqtt, topic: string, hub: ProbedHub) => unknown, protocolVersion: 4 | 5 = 5) =>
  async (hub: ProbedHub) => {
    const [client, topic] = [await hub.mqtt({ protocolVersion }), await hub.newTopic()];
    return () => use(client, topic, hub);
  };

const publishing = (fields: Partial<IPublishPacket> = {}, protocolVersion: 4 | 5 = 5) =>
  withClient((client, topic) => publish(client, `${topic}/a/b`, fields), protocolVersion);

const subscribing = (prefix: string, suffix = '') =>
  withClient(
    async (client, _topic, hub) => (await subscribe(client, `${prefix}${hub.newName()}${suffix}`))[0],
  );

const delaying = withClient((client, topic) => publish(client, `$delayed/86400/${topic}`));
const DELAYS_ON = { 'mqtt.delayed_publish': true };

const USER_PROPERTIES = { properties: { userProperties: { a: ['1', '2'] } } };

/** Publishes to `plant/a`, and returns the result of `read` for the next message of a subscriber. */
const routing =
  (read: (message: IPublishPacket) => unknown, fields: Partial<IPublishPacket> = {}) =>
  async (hub: ProbedHub) => {
    const [publisher, subscriber] = [await hub.mqtt(), await hub.mqtt()];
    const subscriptions = [{ topic: 'plant/a', qos: 0, rap: true, rh: 2 } as const];
    subscriber.send({ cmd: 'subscribe', messageId: 1, subscriptions });
    await subscriber.expect('suback');
    return async () => {
      await publish(publisher, 'plant/a', fields);
      return read(await subscriber.expect('publish'));
    };
  };

/** Publishes to `plant/a`, and returns the Kafka topic and key of the record. */
const storing = async (hub: ProbedHub) => {
  const client = await hub.mqtt({ clientId: 'pump' });
  const ends = () =>
    new Map(
      hub.hub.topics
        .list()
        .flatMap(({ name, internal, partitions }) =>
          internal ? [] : [[name, partitions[0]!.highWatermark]],
        ),
    );
  return async () => {
    const before = ends();
    await publish(client, 'plant/a');
    const [topic, end] = [...ends()].find(([name, offset]) => offset > (before.get(name) ?? 0))!;
    const url = `${hub.running.adminUrl}/api/v1/topics/${topic}/records/0/${end - 1}`;
    const { key } = (await (await fetch(url)).json()) as { key: string };
    return `${topic} ${Buffer.from(key, 'base64')}`;
  };
};

const RULE = { 'mapping.*.match': 'plant/{site}' };

export const MQTT_PROBES: Probes = {
  'mqtt.client_events_topic': {
    file: 'src/admin/mqtt/devices.slow.test.ts',
    title: 'announces the connected devices when a reload names another topic',
  },
  'mqtt.receipts_topic': {
    file: 'end-to-end/receipts.long.test.ts',
    title: 'starts when a reload names the topic',
  },
  'mqtt.silent_after': {
    file: 'protocols/mqtt/fleet/silence/single-node.slow.test.ts',
    title: 'follows a reload, and leaves the last values alone without limits',
  },
  'mqtt.receipts_for': {
    file: 'end-to-end/commands.long.test.ts',
    title: 'writes receipts only for the topics of mqtt.receipts_for',
  },
  ...Object.fromEntries(
    DEVICE_ROLES.map((role) => {
      const values = ['old', 'new'].map((level) => [role === 'broadcasts' ? level : `${level}/{user}`]);
      const use = (hub: ProbedHub) => () => deviceTopicsOf(hub.hub.settings).templates[role];
      return [`device_topics.${role}`, probe([values[0], values[1]], [values[0], values[1]], use)];
    }),
  ),
  'device_topics.ignored_denials': probe(
    [undefined, ['tasmota/#']],
    [false, true],
    (hub) => () => deviceTopicsOf(hub.hub.settings).ignoresDenial('pump-7', 'tasmota/discovery'),
  ),
  'mqtt.max_packet_size': probe(
    ['1MiB', '1KiB'],
    [0, 'closed'],
    publishing({ payload: Buffer.alloc(2000) }, 4),
  ),
  'mqtt.topic_levels_max': probe([3, 2], [0, TOPIC_NAME_INVALID], publishing()),
  'mqtt.topic_length_max': probe([100, 4], [0, TOPIC_NAME_INVALID], publishing()),
  'mqtt.user_properties_max': probe([2, 1], [0, QUOTA_EXCEEDED], publishing(USER_PROPERTIES)),
  'mqtt.user_properties_size_max': probe(['1KiB', '3B'], [0, QUOTA_EXCEEDED], publishing(USER_PROPERTIES)),
  'mqtt.retained_size_max': probe(
    ['1KiB', '2B'],
    [0, QUOTA_EXCEEDED],
    publishing({ retain: true, payload: 'abc' }),
  ),
  'mqtt.retained_count_max': probe(
    [1000, 1],
    [0, QUOTA_EXCEEDED],
    withClient((client, topic, hub) => publish(client, `${topic}/${hub.newName()}`, { retain: true })),
  ),
  'mqtt.subscriptions_max': probe([10, 1], [1, QUOTA_EXCEEDED], subscribing('')),
  'mqtt.shared_groups_max': probe([10, 1], [1, QUOTA_EXCEEDED], subscribing('$share/g/')),
  'mqtt.wildcards_max': probe([2, 1], [1, FILTER_INVALID], subscribing('', '/+/#')),
  'mqtt.sessions_max': probe(
    [10, 1],
    [0, QUOTA_EXCEEDED],
    (hub) => async () => reasonOf(await hub.dial({ properties: { sessionExpiryInterval: 60 } })),
  ),
  'mqtt.denied_action': probe(
    ['drop', 'disconnect'],
    [0, 'closed'],
    withClient((client) => publish(client, 'denied'), 4),
    { 'access.*.user': '*', 'access.*.deny': ['write'], 'access.*.mqtt': 'denied' },
  ),
  'mqtt.keep_commands': {
    file: 'end-to-end/kept-commands.long.test.ts',
    title: 'a reload turns the key on and off for an existing fleet',
  },
  'mqtt.command_lifetime': {
    file: 'end-to-end/command-lifetime.long.test.ts',
    title: 'a reload sets the lifetime of an existing fleet',
  },
  'mqtt.inflight_max': probe([1, 3], [1, 3], async (hub) => {
    const topic = await hub.newTopic();
    const [subscriber, client] = [await hub.subscriber(topic), await hub.mqtt()];
    for (let count = 0; count < 4; count++) await publish(client, topic);
    const received = () => subscriber.received.filter(({ cmd }) => cmd === 'publish').length;
    const expected = [1, 3];
    return async () => {
      await expect.poll(received, POLL).toBeGreaterThanOrEqual(expected.shift()!);
      await pending(subscriber);
      return received();
    };
  }),
  // Without throttling, the UNSUBSCRIBE behind the publishes is answered before they are flushed.
  'mqtt.publish_rate_max': probe(
    [0, 1],
    ['unsuback', 'puback'],
    withClient(async (client, topic) => {
      client.send(...messages(topic, 30), { cmd: 'unsubscribe', messageId: 99, unsubscriptions: ['none'] });
      const { cmd } = await client.next();
      if (cmd === 'unsuback') for (let count = 0; count < 30; count++) await client.expect('puback');
      return cmd;
    }),
  ),
  'mqtt.copied_headers': probe(['follow', 'ignore'], ['door/1', 'copies'], async (hub) => {
    await hub.hub.topics.ensure('copies');
    const [subscriber, producer] = [await hub.subscriber('door/1'), await hub.kafka()];
    await subscribe(subscriber, 'copies');
    const headers = [
      ['mqtt.topic', Buffer.from('door/1')],
      ['mqtt.client-id', Buffer.from('app')],
    ] as const;
    return async () => {
      await produce(producer, 'copies', recordBatch([{ key: null, value: Buffer.from('x'), headers }]));
      return (await subscriber.expect('publish')).topic;
    };
  }),
  'mqtt.portable_messages': probe([true, false], ['omitted', 'a\nb'], async (hub) => {
    await hub.hub.topics.ensure('traces');
    const [subscriber, producer] = [await hub.subscriber('traces'), await hub.kafka()];
    const headers = [['trace', Buffer.from('a\nb')]] as const;
    return async () => {
      await produce(producer, 'traces', recordBatch([{ key: null, value: Buffer.from('x'), headers }]));
      return (await subscriber.expect('publish')).properties?.userProperties?.['trace'] ?? 'omitted';
    };
  }),
  // No access rule covers the name as an ordinary topic.
  'mqtt.delayed_publish': probe(
    [false, true],
    [NOT_AUTHORIZED, TOPIC_NAME_INVALID],
    withClient((client, topic) => publish(client, `$delayed/soon/${topic}`)),
  ),
  'delayed.delay_max': probe(['2d', '1h'], [0, TOPIC_NAME_INVALID], delaying, DELAYS_ON),
  'delayed.user_size_max': probe(['1MiB', '1B'], [0, QUOTA_EXCEEDED], delaying, DELAYS_ON),
  'delayed.count_max': probe([100, 0], [0, QUOTA_EXCEEDED], delaying, DELAYS_ON),
  'mqtt.last_values': probe([false, true], [NOT_AUTHORIZED, FILTER_INVALID], subscribing('$last/$last/')),
  'mqtt.queues': probe([false, true], [NOT_AUTHORIZED, TOPIC_NAME_INVALID], async (hub) => {
    const client = await hub.mqtt();
    return async () => {
      client.send(...messages('$queue/g/jobs', 1));
      return (await client.expect('puback')).reasonCode;
    };
  }),
  // These are read when a client connects, or by a timer.
  ...each(
    [
      'connect_timeout',
      'keepalive_max',
      'receive_maximum',
      'topic_alias_maximum',
      'session_expiry_max',
      'queue_count_max',
      'queue_age_max',
      'qos0_lag_max',
      'max_connect_size',
      'connections_per_address_max',
      'sys_interval',
      'device_retention',
    ].map((key) => `mqtt.${key}`),
    other('reloads %s'),
  ),

  'mapping.*.match': probe(['other/#', 'plant/#'], ['plant plant/a', 'sites plant/a'], storing, {
    'mapping.*.topic': 'sites',
  }),
  'mapping.*.preset': probe([undefined, 'dotted'], ['plant plant/a', 'plant.a plant/a'], storing, {
    'mapping.*.match': 'plant/#',
  }),
  'mapping.*.topic': probe(['sites', 'site-{site}'], ['sites plant/a', 'site-a plant/a'], storing, RULE),
  'mapping.*.escape': probe(
    [undefined, 'minimal'],
    ['plant.a_2eb', 'plant.a.b'],
    async ({ hub }) =>
      async () =>
        mappingOf(hub).mappings.map('plant/a.b').kafkaTopic,
    { ...RULE, 'mapping.*.preset': 'dotted' },
  ),
  'mapping.*.key': probe(['{site}', '{clientId}'], ['plant a', 'plant pump'], storing, RULE),
  'mapping.*.retain': probe(
    ['store', 'ignore'],
    [true, false],
    routing(({ retain }) => retain, { retain: true }),
    RULE,
  ),
  'mapping.*.direction': probe(
    ['both', 'out'],
    [0, TOPIC_NAME_INVALID],
    withClient((client) => publish(client, 'plant/a')),
    RULE,
  ),
  'mapping.*.replay': probe(
    [true, false],
    [1, 0x9e],
    withClient(
      async (client, _topic, hub) => (await subscribe(client, `$replay/earliest/unused/${hub.newName()}`))[0],
    ),
    { 'mapping.*.match': 'unused/#' },
  ),
  'mapping.*.qos': probe(
    [1, 0],
    [1, 0],
    async (hub) => {
      await hub.hub.topics.ensure('jobs');
      const [subscriber, producer] = [await hub.subscriber('jobs'), await hub.kafka()];
      return async () => {
        await produce(producer, 'jobs', batchOf(1));
        return (await subscriber.expect('publish')).qos;
      };
    },
    { 'mapping.*.match': 'jobs/#' },
  ),
  ...Object.fromEntries(
    ['mqtt', 'subject', 'message'].map((key) => [
      `schema_binding.*.${key}`,
      {
        file: 'src/features/schemas/validation/bindings.slow.test.ts',
        title: 'applies a reload to connected clients',
      },
    ]),
  ),
  ...Object.fromEntries(
    ['match', 'each', 'name', 'value', 'time', 'lateness'].map((key) => [
      `readings.*.${key}`,
      { file: 'src/series/devices.slow.test.ts', title: 'applies a reloaded rule to stored messages' },
    ]),
  ),
  'readings.*.time_zone': {
    file: 'src/series/devices.slow.test.ts',
    title: "reads a PLC's local times in the zone of its rule, also after a query has been cached",
  },
  'mapping.*.isolation': other('reloads the isolation level without duplicating records'),
};
