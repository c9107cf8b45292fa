// Contract cases: MQTT clients, sessions, subscriptions, retained messages, publishing, and mapping rules.
import { mqttJsOn } from '../../../helpers/mqtt-clients.ts';
import type { AdminFixture } from '../admin-fixture.ts';
import { type Area, invalidPaging, rejected } from './area.ts';

export const MQTT_TOML = `
[[listener]]
name = "mqtt"
protocol = "mqtt"
bind = "127.0.0.1:0"
[mqtt]
last_values = true
receipts_topic = "receipts"
[[mapping]]
match = "plant/{site}/#"
topic = "plant-{site}"
`;

const PATH = '/api/v1/mqtt';
const SPECIAL_ID = 'a/b:c ü%';
const IDS_TO_DELETE = ['goes', SPECIAL_ID];

async function connectClient(admin: AdminFixture, clientId: string) {
  const port = admin.broker.listeners().find(({ name }) => name === 'mqtt')!.port;
  const client = await mqttJsOn(port, 5, {
    clientId,
    clean: false,
    properties: { sessionExpiryInterval: 3600 },
  });
  await client.subscribeAsync('m/#', { qos: 1 });
  return client;
}

const post = (path: string, body: unknown) => ({ path, body });

export const mqttArea: Area = {
  async prepare(admin) {
    await admin.hub.topics.ensure('bridged');
    const client = await connectClient(admin, 'c');
    for (const topic of ['r/1', 'r/2']) await client.publishAsync(topic, 'x', { retain: true, qos: 1 });
    for (const clientId of IDS_TO_DELETE) await connectClient(admin, clientId);
  },
  routes: {
    [`GET ${PATH}/clients`]: {
      valid: [`${PATH}/clients`, `${PATH}/clients?limit=1`, `${PATH}/clients?search=C`],
      invalid: invalidPaging(`${PATH}/clients`),
    },
    [`GET ${PATH}/clients/{client}`]: {
      valid: [`${PATH}/clients/c`, `${PATH}/clients/${encodeURIComponent(SPECIAL_ID)}`],
      invalid: [
        rejected(`${PATH}/clients/none`, 404, 'not_found', 'client'),
        rejected(`${PATH}/clients/%zz`, 400, 'invalid_request', 'path'),
      ],
    },
    [`DELETE ${PATH}/clients/{client}`]: {
      valid: IDS_TO_DELETE.map((name) => ({
        path: `${PATH}/clients/${encodeURIComponent(name)}`,
        status: 204,
      })),
      invalid: [rejected(`${PATH}/clients/none`, 404, 'not_found', 'client')],
    },
    [`GET ${PATH}/devices`]: {
      valid: ['', '?limit=1', '?search=C&state=connected', '?sort=queued'].map(
        (query) => `${PATH}/devices${query}`,
      ),
      invalid: [
        ...invalidPaging(`${PATH}/devices`),
        rejected(`${PATH}/devices?state=asleep`, 400, 'invalid_request', 'state'),
      ],
    },
    [`GET ${PATH}/devices/{client}`]: {
      valid: [`${PATH}/devices/c`, `${PATH}/devices/${encodeURIComponent(SPECIAL_ID)}`],
      invalid: [rejected(`${PATH}/devices/none`, 404, 'not_found', 'client')],
    },
    [`GET ${PATH}/devices/{client}/messages`]: {
      valid: [
        `${PATH}/devices/c/messages`,
        `${PATH}/devices/c/messages?direction=to-device`,
        `${PATH}/devices/none/messages`,
      ],
      invalid: [
        rejected(`${PATH}/devices/%zz/messages`, 400, 'invalid_request', 'path'),
        rejected(`${PATH}/devices/c/messages?direction=up`, 400, 'invalid_request', 'direction'),
      ],
    },
    [`POST ${PATH}/devices/{client}/messages:cancel`]: {
      valid: [`${PATH}/devices/goes/messages:cancel`],
      invalid: [rejected(`${PATH}/devices/none/messages:cancel`, 404, 'not_found', 'client')],
    },
    [`GET ${PATH}/sessions`]: {
      valid: [`${PATH}/sessions`, `${PATH}/sessions?limit=1`, `${PATH}/sessions?search=C`],
      invalid: invalidPaging(`${PATH}/sessions`),
    },
    [`GET ${PATH}/sessions/{client}`]: {
      valid: [`${PATH}/sessions/c`, `${PATH}/sessions/goes`],
      invalid: [rejected(`${PATH}/sessions/none`, 404, 'not_found', 'client')],
    },
    [`DELETE ${PATH}/sessions/{client}`]: {
      valid: IDS_TO_DELETE.map((name) => ({
        path: `${PATH}/sessions/${encodeURIComponent(name)}`,
        status: 204,
      })),
      invalid: [rejected(`${PATH}/sessions/none`, 404, 'not_found', 'client')],
    },
    [`GET ${PATH}/subscriptions`]: {
      valid: [`${PATH}/subscriptions`, `${PATH}/subscriptions?limit=1`, `${PATH}/subscriptions?matches=m/1`],
      invalid: [
        ...invalidPaging(`${PATH}/subscriptions`),
        rejected(`${PATH}/subscriptions?matches=`, 400, 'invalid_request', 'matches'),
        rejected(`${PATH}/subscriptions?matches=a/%2B`, 400, 'invalid_request', 'matches'),
      ],
    },
    [`GET ${PATH}/bridges`]: { valid: [`${PATH}/bridges`], invalid: invalidPaging(`${PATH}/bridges`) },
    [`POST ${PATH}/bridges/{bridge}:reset`]: {
      valid: [post(`${PATH}/bridges/up:reset`, { to: 'time:-1h', topics: ['bridged'] })],
      invalid: [
        { ...rejected(`${PATH}/bridges/none:reset`, 404, 'not_found', 'bridge'), body: { to: 'latest' } },
        { ...rejected(`${PATH}/bridges/up:reset`, 400, 'invalid_request', 'to'), body: { to: '7' } },
        {
          ...rejected(`${PATH}/bridges/up:reset`, 404, 'not_found', 'topics'),
          body: { to: 'latest', topics: ['other'] },
        },
        {
          ...rejected(`${PATH}/bridges/up:reset`, 403, 'forbidden'),
          body: { to: 'latest', topics: ['hidden'] },
        },
      ],
    },
    [`POST ${PATH}/bridges/{bridge}:dismiss`]: {
      valid: [`${PATH}/bridges/up:dismiss`],
      invalid: [rejected(`${PATH}/bridges/none:dismiss`, 404, 'not_found', 'bridge')],
    },
    [`GET ${PATH}/last-values`]: {
      valid: [`${PATH}/last-values`, `${PATH}/last-values?filter=r/%2B&limit=1&valueEncoding=base64`],
      invalid: [
        ...invalidPaging(`${PATH}/last-values`),
        rejected(`${PATH}/last-values?filter=a/%23/b`, 400, 'invalid_request', 'filter'),
      ],
    },
    [`GET ${PATH}/retained`]: {
      valid: [`${PATH}/retained`, `${PATH}/retained?filter=r/%2B&limit=1&valueEncoding=base64`],
      invalid: [
        ...invalidPaging(`${PATH}/retained`),
        rejected(`${PATH}/retained?filter=a/%23/b`, 400, 'invalid_request', 'filter'),
        rejected(`${PATH}/retained?valueEncoding=x`, 400, 'invalid_request', 'valueEncoding'),
      ],
    },
    [`DELETE ${PATH}/retained`]: {
      valid: [`${PATH}/retained?filter=r/1`, `${PATH}/retained?filter=none/%23`],
      invalid: [
        rejected(`${PATH}/retained`, 400, 'invalid_request', 'filter'),
        rejected(`${PATH}/retained?filter=a%2B`, 400, 'invalid_request', 'filter'),
      ],
    },
    [`POST ${PATH}/publish`]: {
      valid: [
        post(`${PATH}/publish`, { topic: 'm/1', payload: 'x' }),
        post(`${PATH}/publish`, {
          topic: 'm/2',
          payload: 'AA==',
          payloadEncoding: 'base64',
          qos: 2,
          retain: true,
          userProperties: [{ name: 'n', value: 'v' }],
        }),
      ],
      invalid: [
        { ...post(`${PATH}/publish`, { topic: 'm/+', payload: '' }), rejected: [400, 'invalid_request'] },
        { ...post(`${PATH}/publish`, { topic: 'm' }), rejected: [400, 'invalid_request', 'payload'] },
        {
          ...post(`${PATH}/publish`, '{'),
          headers: { 'content-type': 'application/json' },
          rejected: [400, 'invalid_request', 'body'],
        },
        { ...post(`${PATH}/publish`, undefined), rejected: [400, 'invalid_request'] },
      ],
    },
    'GET /api/v1/mappings': { valid: ['/api/v1/mappings'], invalid: [] },
    'POST /api/v1/mappings:resolve': {
      valid: [
        post('/api/v1/mappings:resolve', { topic: 'plant/1/x' }),
        post('/api/v1/mappings:resolve', { filter: 'plant/#' }),
        post('/api/v1/mappings:resolve', { kafkaTopic: 'plant-1', key: 'plant/1/x' }),
      ],
      invalid: [
        { ...post('/api/v1/mappings:resolve', {}), rejected: [400, 'invalid_request', 'body'] },
        { ...post('/api/v1/mappings:resolve', { topic: '#' }), rejected: [400, 'invalid_request', 'topic'] },
      ],
    },
  },
};
