// Resumes the sessions that release 0.5.0 stored. Its records have no arrival stamps, and some had a wrong MQTT topic.
import { expect, onTestFinished, test, vi } from 'vitest';
import { startHub } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish } from '../helpers/mqtt-operations.ts';
import { produceTo, readSeries } from '../protocols/mapping/hub-fixture.ts';
import { message, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { unpackFixture } from './data-archive.ts';
import { BACKLOG_TOML, COMMAND_TOPICS, MAPPING_TOML, ORDER, SETTING } from './session-data.ts';

async function open(fixture: string, toml: string) {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const { writtenAtMs } = unpackFixture('94673f31', fixture, path);
  // The sessions would otherwise expire.
  const now = Date.now;
  const ageMs = now() - writtenAtMs;
  const clock = vi.spyOn(Date, 'now').mockImplementation(() => now() - ageMs);
  onTestFinished(() => clock.mockRestore());
  const hub = await startHub(path, toml);
  onTestFinished(hub.stop);
  return { ...hub, resume: (clientId: string) => connect(hub.mqttPort, { clientId, ...PERSISTENT }) };
}

test('the history gets its correct MQTT topics, but no session gets a record that it had passed', async () => {
  const hub = await open('mapping', MAPPING_TOML);
  expect(await readSeries(hub.adminUrl, '#')).toEqual(['plant/7 1', 'shop/orders 1']);
  for (const record of [ORDER, SETTING]) await produceTo(hub.kafkaPort, record, '2');
  for (const [topic, value] of Object.entries({ 'plant/7': '2', 'shop/orders': '2', orders: '1' }))
    expect(await message(await hub.resume(topic))).toMatchObject({ topic, payload: Buffer.from(value) });
});

test.each([
  { clientId: 'offline', earlier: ['first'], resentCount: 0 },
  { clientId: 'stalled', earlier: ['first'], resentCount: 3 },
  { clientId: 'late', earlier: [], resentCount: 0 },
])('the $clientId session gets its backlog once, and then new messages', async (session) => {
  const hub = await open('backlogs', BACKLOG_TOML);
  const backend = await connect(hub.mqttPort);
  for (const topic of COMMAND_TOPICS) await publish(backend, topic, { payload: 'new' });
  const device = await hub.resume(session.clientId);
  const received: Record<string, string[]> = {};
  let resentCount = 0;
  for (let ended = 0; ended < COMMAND_TOPICS.length;) {
    const { topic, payload, messageId, dup } = await message(device);
    device.send({ cmd: 'puback', messageId });
    received[topic] = [...(received[topic] ?? []), `${payload}`];
    if (dup) resentCount++;
    if (`${payload}` === 'new') ended++;
  }
  const queueOf = (index: number) => [...session.earlier, ...(index ? [] : ['committed']), 'second', 'new'];
  expect(received).toEqual(Object.fromEntries(COMMAND_TOPICS.map((topic, index) => [topic, queueOf(index)])));
  expect(resentCount).toBe(session.resentCount);
});
