// Asks every protocol who may log in and what a user can read, and compares the answers with the model.
import { expect } from 'vitest';
import { KafkaSocket } from '../../../helpers/kafka-socket.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { registryAt } from '../../../helpers/schema-registry.ts';
import { fetchOf } from '../../../protocols/kafka/kafka-requests.ts';
import { authenticate, errorsIn, plain, send } from '../../../protocols/kafka/security/secure-kafka.ts';
import { ScramClient } from '../../../protocols/mqtt/server/security/credentials.ts';
import { disconnect } from '../../../protocols/mqtt/server/security/fixture.ts';
import { basic } from '../../admin/secured-fixture.ts';
import { AREAS, IMPORTS, MECHANISMS, type Model, TOPICS } from './model.ts';
import type { Site } from './site.ts';

const LOGINS = [
  ...['mqtt', 'kafka'].flatMap((protocol) =>
    ['PLAIN', ...MECHANISMS].map((mechanism) => [protocol, mechanism]),
  ),
  ...['api', 'dashboard', 'registry'].map((protocol) => [protocol, 'PLAIN']),
];
const PREFIXES = { retained: '', last: '$last/', replay: '$replay/earliest/' };

async function connectMqtt(site: Site, mechanism: string, username: string, password: string, clientId = '') {
  const client = await rawMqtt(site.port('mqtt'), 5);
  const connect = { cmd: 'connect', protocolVersion: 5, clientId, clean: true };
  const scram = new ScramClient(mechanism, username, password);
  const properties = (authenticationData) => ({ authenticationMethod: mechanism, authenticationData });
  if (mechanism === 'PLAIN') client.send({ ...connect, username, password: Buffer.from(password) });
  else {
    client.send({ ...connect, properties: properties(scram.first) });
    const challenge = (await client.expect('auth')).properties.authenticationData;
    client.send({ cmd: 'auth', reasonCode: 0x18, properties: properties(scram.respond(challenge)) });
  }
  const { reasonCode } = await client.expect('connack');
  expect([0, 0x86, 0x87]).toContain(reasonCode);
  if (reasonCode === 0) return client;
  client.socket.destroy();
}

/** From then on, a connection with an empty client ID does not take the device's waiting commands. */
export async function connectUnderName(site: Site, name: string, password: string): Promise<void> {
  await disconnect(await connectMqtt(site, 'PLAIN', name, password, name));
}

async function connectKafka(site: Site, mechanism: string, name: string, password: string) {
  const socket = await KafkaSocket.open(site.port('kafka'));
  const scram = new ScramClient(mechanism, name, password);
  let answer = await authenticate(
    socket,
    mechanism === 'PLAIN' ? plain(name, password) : scram.first,
    mechanism,
  );
  if (mechanism !== 'PLAIN')
    answer = await send(socket, 'SaslAuthenticate', { authBytes: scram.respond(answer.authBytes) });
  if (answer.errorCode === 0) return socket;
  expect(errorsIn(answer)).toEqual(['SASL_AUTHENTICATION_FAILED']);
  socket.socket.destroy();
}

export async function logsIn(
  site: Site,
  protocol: string,
  mechanism: string,
  name: string,
  password: string,
) {
  if (protocol === 'mqtt') {
    const client = await connectMqtt(site, mechanism, name, password);
    if (client !== undefined) await disconnect(client);
    return client !== undefined;
  }
  if (protocol === 'kafka')
    return (await connectKafka(site, mechanism, name, password))?.socket.destroy() !== undefined;
  const path = protocol === 'api' ? 'api/v1/topics' : 'subjects';
  const response = await (protocol === 'dashboard'
    ? site.signIn(name, password)
    : fetch(`${site.url}/${path}`, { headers: basic(name, password) }));
  expect([200, 401], await response.text()).toContain(response.status);
  return response.ok;
}

/** Tries the valid passwords and the two latest others. A device's unused password is left out, because its use ends the old one. */
export async function expectLogins(site: Site, model: Model, name: string): Promise<void> {
  const valid = model.users.get(name)?.passwords ?? {};
  const history = model.passwordHistory.get(name)!;
  const isValid = (password) => Object.values(valid).includes(password);
  for (const password of [...history.filter(isValid), ...history.filter((one) => !isValid(one)).slice(-2)]) {
    const accepted = [];
    for (const login of LOGINS) if (await logsIn(site, ...login, name, password)) accepted.push(login);
    expect(accepted, `the logins of ${name} with its password ${history.indexOf(password)}`).toEqual(
      LOGINS.filter(([, mechanism]) => valid[mechanism] === password),
    );
  }
}

/** The values that a view must show, by MQTT topic. */
function expectedValues(model: Model, name: string, view: keyof typeof PREFIXES) {
  const valuesOf = (area) => {
    if (view === 'retained') return model.retained.has(area) ? [model.retained.get(area)] : [];
    return model.history(name, area).slice(view === 'last' ? -1 : 0);
  };
  const areas = AREAS.filter((area) => model.mayReadArea(name, area) && valuesOf(area).length > 0);
  return Object.fromEntries(areas.map((area) => [`${area}/value`, valuesOf(area)]));
}

function byTopic(messages: [topic: string, value: unknown][]) {
  const values = {};
  for (const [topic, value] of messages)
    if (topic.endsWith('/value')) values[topic] = [...(values[topic] ?? []), Number(String(value))];
  return values;
}

/** A live message to `<area>/end` follows each area's stored ones, and so marks their end. */
export async function expectSubscriptions(site: Site, model: Model, names: string[], marker: string) {
  const subscribers = [];
  for (const name of names)
    for (const [view, prefix] of Object.entries(PREFIXES)) {
      const client = await connectMqtt(site, 'PLAIN', name, model.users.get(name)!.passwords.PLAIN!);
      const rh = view === 'replay' ? 2 : 0;
      const subscriptions = TOPICS.map((topic) => ({ topic: `${prefix}${topic}/#`, qos: 0, rh }));
      client.send({ cmd: 'subscribe', messageId: 1, subscriptions });
      await client.until(() => client.received.some(({ cmd }) => cmd === 'suback'));
      subscribers.push({ name, view, client });
    }
  for (const area of AREAS)
    await site.api('POST mqtt/publish', { topic: `${area}/end`, payload: marker, qos: 0 });
  for (const { name, view, client } of subscribers) {
    const messages = () =>
      client.received.filter(({ cmd }) => cmd === 'publish').map(({ topic, payload }) => [topic, payload]);
    const live = () => messages().flatMap(([topic, payload]) => (`${payload}` === marker ? topic : []));
    const readable = AREAS.filter((area) => model.mayReadArea(name, area)).map((area) => `${area}/end`);
    const label = `the ${view} subscription of ${name}`;
    await expect.poll(live, { message: label }).toEqual(expect.arrayContaining(readable));
    await disconnect(client);
    expect(live().sort(), label).toEqual(readable.sort());
    expect(byTopic(messages()), label).toEqual(expectedValues(model, name, view));
  }
}

export async function expectReads(site: Site, model: Model, name: string): Promise<void> {
  const password = model.users.get(name)!.passwords.PLAIN!;
  const headers = basic(name, password);
  /** Undefined if the request is forbidden. */
  const get = async (path, query = {}) => {
    const response = await fetch(`${new URL(path, `${site.url}/api/v1/`)}?${new URLSearchParams(query)}`, {
      headers,
    });
    const text = await response.text();
    expect([200, 403], text).toContain(response.status);
    // Records come as one JSON object per line.
    return response.ok ? JSON.parse(text.split('\n')[0]) : undefined;
  };
  for (const [view, path] of Object.entries({ retained: 'mqtt/retained', last: 'mqtt/last-values' })) {
    const items = (await get(path, { filter: '+/+/value' }))?.items ?? [];
    expect(byTopic(items.map(({ topic, value }) => [topic, value])), `${path} for ${name}`).toEqual(
      expectedValues(model, name, view),
    );
  }

  const counts = Object.fromEntries(
    Object.entries(expectedValues(model, name, 'replay')).map(([topic, { length }]) => [topic, length]),
  );
  const countOf = (points) => points.reduce((total, { count }) => total + count, 0);
  const range = { from: site.startedAtMs - 60_000, to: site.startedAtMs + 86_400_000, step: '1h' };
  const series = (await get('series', { filter: '+/+/value', ...range }))?.series ?? [];
  expect(
    Object.fromEntries(series.map(({ topic, points }) => [topic, countOf(points)])),
    `the series for ${name}`,
  ).toEqual(counts);

  const { data } =
    (await get('/prometheus/api/v1/query', {
      query: 'count_over_time(mqtt_value{topic=~".+/.+/value"}[1h])',
    })) ?? {};
  expect(
    Object.fromEntries((data?.result ?? []).map(({ metric, value }) => [metric.topic, Number(value[1])])),
    `the Prometheus API for ${name}`,
  ).toEqual(counts);

  const socket = await connectKafka(site, 'PLAIN', name, password);
  for (const topic of TOPICS) {
    const mayRead = model.mayReadTopic(name, topic);
    const fetched = await send(socket, 'Fetch', fetchOf(topic, 0), 12);
    expect(errorsIn(fetched), `Fetch of ${topic} by ${name}`).toEqual(
      mayRead ? [] : ['TOPIC_AUTHORIZATION_FAILED'],
    );
    const records = await get(`topics/${topic}/records`, { limit: 1 });
    expect(records !== undefined, `the records of ${topic} for ${name}`).toBe(mayRead);
  }
  socket.socket.destroy();

  const registry = registryAt(site.url, headers.authorization);
  const listed = (await registry('GET /subjects')).body;
  for (const [index, [topic, file]] of Object.entries(IMPORTS).entries())
    for (const [offset, subject] of [file, `${topic}-value`].entries()) {
      const routes = [`GET /subjects/${subject}/versions/1`, `GET /schemas/ids/${2 * index + offset + 1}`];
      const answers = [listed.includes(subject)];
      for (const route of routes) answers.push((await registry(route)).status === 200);
      expect(answers, `${subject} for ${name}`).toEqual(Array(3).fill(model.mayReadSchema(name, topic)));
    }
}
