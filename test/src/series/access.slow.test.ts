import { afterAll, beforeAll, expect, it, vi } from 'vitest';
import { TopicDecoder } from '../../../src/features/schemas/decoding/value-decoder.ts';
import { registryAt } from '../../helpers/schema-registry.ts';
import { INT32, sparkplug } from '../../helpers/sparkplug.ts';
import { basic, PASSWORD } from '../admin/secured-fixture.ts';
import { appendReadings, hubToml, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

const user = (name, extra = '') => `[[user]]\nname = "${name}"\npassword = "${PASSWORD}"\n${extra}\n`;
const mayRead = (name, resource) => `[[access]]\nuser = "${name}"\nallow = ["read"]\n${resource}\n`;
const toml = (extra = '') =>
  hubToml(
    `[security]\nconsumer_quota_scope = "all"\n[[quota]]\nuser = "slow"\nconsumer_byte_rate = "1KiB"\n` +
      `${user('admin', 'role = "admin"')}${user('ann')}${user('slow')}${user('nobody')}` +
      `${mayRead('slow', 'mqtt = "#"')}${mayRead('ann', 'mqtt = "plant/ann/#"')}${extra}`,
    'auth = ["plain"]',
  );
const query = { filter: 'plant/#', from: T0, step: '1s', to: T0 + 1_000_000 };

let hub: SeriesHub;
beforeAll(async () => {
  hub = await openSeriesHub(toml());
  const [partition] = await hub.createTopic('plant');
  await appendReadings(partition, [
    { topic: 'plant/ann/t', timeMs: T0, value: '1' },
    { topic: 'plant/bob/t', timeMs: T0, value: 'text' },
    ...Array.from({ length: 500 }, (_, at) => ({ topic: 'plant/bob/t', timeMs: T0 + at * 1000, value: '2' })),
  ]);
});
afterAll(() => hub.stop());

async function seenBy(name, parameters = query) {
  const { body } = await hub.series(parameters, basic(name));
  return [body.series.map(({ topic }) => topic), body.notNumbers];
}

it("shows each user only readable topics, also from another user's cached buckets", async () => {
  const everything = [['plant/ann/t', 'plant/bob/t'], 1];
  expect(await seenBy('ann')).toEqual([['plant/ann/t'], 0]);
  const scannedBytes = await hub.metric('series_scanned_bytes_total', basic('admin'));
  expect(await seenBy('admin')).toEqual(everything);
  expect(await seenBy('ann')).toEqual([['plant/ann/t'], 0]);
  expect(await hub.metric('series_scanned_bytes_total', basic('admin'))).toBe(scannedBytes);
  expect((await hub.series(query, basic('nobody'))).status).toBe(403);
  await hub.reload(toml(mayRead('ann', 'mqtt = "plant/bob/#"')));
  expect(await seenBy('ann')).toEqual(everything);
  await hub.reload(toml());
  expect(await seenBy('ann')).toEqual([['plant/ann/t'], 0]);
});

it('does not share decoded values with a user who may not read their schema', async () => {
  const register = registryAt(hub.url, basic('admin').authorization);
  const { id } = (await register('POST /subjects/secret-value/versions', { schema: '"long"' })).body;
  const value = Buffer.from([0, 0, 0, 0, id, 2]);
  await appendReadings(hub.hub.topics.partition('plant', 0), [
    { topic: 'plant/ann/avro', timeMs: T0, value },
  ]);
  const avro = { ...query, filter: 'plant/ann/avro' };
  for (let round = 0; round < 2; round++) {
    expect(await seenBy('admin', avro)).toEqual([['plant/ann/avro'], 0]);
    expect(await seenBy('ann', avro)).toEqual([[], 1]);
  }
});

it('shows the values of a Sparkplug birth only to its readers, and ends held values for everyone', async () => {
  const topicOf = (type) => `line/spBv1.0/g/${type}/n`;
  const message = (type, second, name) => ({
    topic: topicOf(type),
    timeMs: T0 + second * 1000,
    value: sparkplug({ name, type: INT32, value: 1 }),
  });
  const [partition] = await hub.createTopic('line');
  await appendReadings(partition, [
    message('NBIRTH', 0, 'B'),
    message('NDATA', 1, 'D'),
    message('NDEATH', 3, 'bdSeq'),
  ]);
  await hub.reload(toml(mayRead('ann', `mqtt = "${topicOf('NDATA')}"`)));
  const fieldsAt = async (name, second) => {
    const parameters = new URLSearchParams({
      query: `mqtt_value{topic="${topicOf('NDATA')}"}`,
      time: T0 / 1000 + second,
    });
    const { body } = await hub.call(`/prometheus/api/v1/query?${parameters}`, { headers: basic(name) });
    return body.data.result.map(({ metric }) => metric.field);
  };
  expect(await fieldsAt('admin', 2)).toEqual(['values.B', 'values.D']);
  expect([await fieldsAt('ann', 2), await fieldsAt('ann', 3)]).toEqual([['values.D'], []]);
  const { body } = await hub.series({ ...query, filter: topicOf('NDATA'), field: '*' }, basic('ann'));
  expect(body.series.map(({ field }) => field)).toEqual(['values.D']);
  await hub.reload(toml());
});

it("spends nothing of a user's limits on the births and deaths of machines that it may not read", async () => {
  const [partition] = await hub.createTopic('hall');
  const message = (type, node) => ({
    topic: `hall/spBv1.0/g/${type}/${node}`,
    timeMs: T0,
    value: sparkplug({ name: 'T', type: INT32, value: 1 }),
  });
  const others = ['bob', 'eve'].flatMap((node) => [message('NBIRTH', node), message('NDEATH', node)]);
  const death = { ...message('NDEATH', 'ann'), timeMs: T0 + 2000 };
  await appendReadings(partition, [...others, message('DDATA', 'ann/d'), death]);
  await hub.reload(toml(mayRead('ann', 'mqtt = "hall/spBv1.0/g/DDATA/ann/d"')));
  const decode = vi.spyOn(TopicDecoder.prototype, 'toJson');
  const countAt = async (second) => {
    const parameters = new URLSearchParams({
      query: 'mqtt_value{topic=~"hall/.+"}',
      time: T0 / 1000 + second,
    });
    const { body } = await hub.call(`/prometheus/api/v1/query?${parameters}`, { headers: basic('ann') });
    return body.data.result.length;
  };
  expect([await countAt(1), await countAt(2)]).toEqual([1, 0]);
  expect(new Set(decode.mock.calls.map(([{ mqttTopic }]) => mqttTopic))).toEqual(
    new Set(['hall/spBv1.0/g/DDATA/ann/d', death.topic]),
  );
  decode.mockRestore();
  await hub.reload(toml());
});

it('searches an unrelated Kafka topic only for a user who may describe it', async () => {
  await hub.createTopic('payroll');
  const statusOf = async (name, kafkaTopic) =>
    (await hub.series({ ...query, filter: 'plant/ann/t', kafkaTopic }, basic(name))).status;
  expect([await statusOf('ann', 'plant'), await statusOf('admin', 'payroll')]).toEqual([200, 200]);
  expect([await statusOf('ann', 'payroll'), await statusOf('ann', 'absent')]).toEqual([403, 403]);
});

it('lets Grafana post forms with a password or a token', async () => {
  const created = await hub.call('/api/v1/users/ann/tokens', {
    method: 'POST',
    headers: { ...basic('admin'), 'content-type': 'application/json' },
    body: '{}',
  });
  const ask = (headers) =>
    hub.call('/prometheus/api/v1/query', {
      method: 'POST',
      headers,
      body: new URLSearchParams({ query: 'mqtt_value', time: `${T0 / 1000}` }),
    });
  for (const headers of [basic('ann'), { authorization: `Bearer ${created.body.token}` }])
    expect((await ask(headers)).body.data.result.map(({ metric }) => metric.topic)).toEqual(['plant/ann/t']);
  expect(await ask({})).toMatchObject({ status: 401, body: { status: 'error' } });
});

it('charges responses to the read quota', async () => {
  expect((await hub.series(query, basic('slow'))).status).toBe(200);
  expect(await hub.series(query, basic('slow'))).toMatchObject({
    status: 429,
    body: { error: { code: 'quota_exceeded' } },
  });
  expect(
    (await hub.call('/prometheus/api/v1/query?query=mqtt_value', { headers: basic('slow') })).status,
  ).toBe(429);
});
