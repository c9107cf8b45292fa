// A device that was offline uploads its backlog as fast as it can, and does not wait for the broker.
import { expect } from 'vitest';
import { run } from '../helpers/child.ts';
import { publishPacket, subscribe } from '../helpers/mqtt-operations.ts';
import { until } from '../helpers/wait.ts';
import { cProgram } from './harness/c-program.ts';
import { habit } from './harness/habit.ts';
import type { Site } from './harness/site.ts';

const TOPIC = 'readings/pump-7';
const readingsOf = (count: number) =>
  Array.from({ length: count }, (_, index) => `{"n":${index},"celsius":21.5}`);

const publishLines = (site: Site, topic: string, lines: readonly string[]) =>
  run('mosquitto_pub', [...site.toolArguments('pump-7'), '-l', '-t', topic], { input: lines.join('\n') });

async function expectReceived(site: Site, readings: readonly string[]): Promise<void> {
  await until('all arrive', () => site.received(TOPIC).length >= readings.length);
  expect(site.received(TOPIC)).toEqual(readings);
  if (site.hub) expect(await site.hub.problems()).toEqual([]);
}

habit('mosquitto_pub uploads 10,000 readings at QoS 0, and exits', {}, async (site) => {
  await publishLines(site, TOPIC, readingsOf(10_000));
  await expectReceived(site, readingsOf(10_000));
});

habit(
  'a device uploads 1,440 readings, and connects again for its status',
  { isSample: true },
  async (site) => {
    await publishLines(site, TOPIC, readingsOf(1440));
    // Mosquitto discards unread input at a takeover, so on a busy machine it must first catch up. The hub gets no such wait.
    if (!site.hub) await expectReceived(site, readingsOf(1440));
    await publishLines(site, 'status/pump-7', ['online']);
    await until('the status arrives', () => site.received('status/pump-7').includes('online'));
    await expectReceived(site, readingsOf(1440));
  },
);

/** The gateway takes a command in the middle of its upload, and its PUBACK follows the whole upload. */
async function uploadDuringCommand(site: Site, readings: readonly string[]): Promise<void> {
  const gateway = await site.connect('pump-7', { clean: false });
  await subscribe(gateway, 'commands/pump-7/#');
  gateway.send(...readings.map((payload, index) => publishPacket(TOPIC, { payload, messageId: index + 1 })));
  await site.command('commands/pump-7', 'stop', { receipt: 'stop-1' });
  let packet = await gateway.next();
  while (packet.cmd !== 'publish') packet = await gateway.next();
  gateway.send({ cmd: 'puback', messageId: packet.messageId });
  if (site.hub) await until('the receipt arrives', () => site.receipts('stop-1').length > 0);
}

habit('a gateway takes a command while it uploads 14,400 readings at QoS 1', {}, async (site) => {
  await uploadDuringCommand(site, readingsOf(14_400));
  await expectReceived(site, readingsOf(14_400));
  if (site.hub) expect(await (await site.hub.get('/metrics')).text()).not.toMatch(/throttles_total\S* [1-9]/);
});

habit('its receipt does not wait for a quota', { hubOnly: 'Mosquitto has no quotas' }, async (site) => {
  await site.hub!.polylog('quotas', 'set', 'pump-7', '--producer-message-rate', '2');
  await uploadDuringCommand(site, readingsOf(14_400));
  expect(site.receipts('stop-1')).toMatchObject([{ outcome: 'acknowledged' }]);
  expect(site.received(TOPIC).length).toBeLessThan(2000);
});

async function runPaho(site: Site, count: number, seconds: number): Promise<number> {
  const program = await cProgram('paho-upload', '-lpaho-mqtt3cs');
  const login = [`ssl://localhost:${site.port}`, site.caFile, 'pump-7', site.passwordOf('pump-7')];
  return Number(await run(program, [...login, `${count}`, `${seconds}`], { timeoutMs: 120_000 }));
}

habit('Paho C uploads 100,000 readings at full speed, with a keep alive of 5 s', {}, async (site) => {
  expect(await runPaho(site, 100_000, 100)).toBe(100_000);
  await until('all arrive', () => site.received(TOPIC).length >= 100_000);
  expect(site.received(TOPIC).every((payload, index) => Number(payload) === index)).toBe(true);
});

habit('Paho C stays connected while it publishes at full speed for 40 s', {}, async (site) => {
  await site.backend.unsubscribeAsync('readings/#');
  // Even a slow machine then exhausts the bucket within seconds.
  await site.hub?.polylog('quotas', 'set', 'pump-7', '--producer-message-rate', '20');
  const count = await runPaho(site, 1e9, 40);
  if (!site.hub) return;
  const metrics = await (await site.hub.get('/metrics')).text();
  const stored = Number(/records_appended_total\{source="mqtt"\} (\d+)/.exec(metrics)?.[1]);
  // The bucket, the overdraft of a closed connection, and two minutes at the rate.
  expect(stored).toBeLessThanOrEqual(Math.min(count, 20 * (600 + 600 + 120)));
  expect(metrics).toMatch(/quota_throttles_total\{quota="producer_message_rate"\} [1-9]/);
});
