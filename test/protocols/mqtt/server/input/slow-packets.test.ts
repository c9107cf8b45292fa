// Many devices send a photo at 2 kB a second, and the photos together exceed the memory for input.
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { STALLED_INPUT } from '../../../../../protocols/mqtt/server/input/slow-packets.ts';
import { publish, publishPacket } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { ping } from '../../sessions/persistence/sessions-fixture.ts';
import { serveDevices, TOPIC } from './upload-fixture.ts';

const PHOTO_BYTES = 100_000;
const STEP = { bytes: 4000, ms: 2000 };

/** Three photos fit in the turns. Each device is a user. */
async function setUp(deviceCount: number) {
  const broker = await serveDevices(undefined, { inputBytesTotalMax: 4.4 * PHOTO_BYTES });
  const { hub } = broker;
  // A rule makes the hub tell users apart.
  hub.denied.add('write other');
  let userCount = 0;
  const server = createServer((stream) => {
    const origin = { listener: 'mqtt', remoteAddress: '127.0.0.1' };
    const security = { settings: {}, localPrincipal: { name: `camera-${userCount++}`, ...origin } };
    void broker.frontEnd.accept({ stream, ...origin, isWebSocket: false, rejection: undefined, security });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  const devices = [];
  while (devices.length < deviceCount)
    devices.push(await broker.client(4, { keepalive: 60 }, server.address().port));
  const backend = await broker.client(4);
  const photo = backend.encode(publishPacket(TOPIC, { payload: Buffer.alloc(PHOTO_BYTES) }));
  const sentBytes = new Map(devices.map((device) => [device, 0]));
  /** Sends the next bytes of these devices' photos, lets the hub read them, and advances the time. */
  async function step(senders = devices): Promise<void> {
    for (const device of senders) {
      const start = sentBytes.get(device);
      if (start < photo.length) device.socket.write(photo.subarray(start, start + STEP.bytes));
      sentBytes.set(device, start + STEP.bytes);
    }
    await ping(backend);
    await ping(backend);
    hub.clock.advance(STEP.ms);
  }
  return { broker, devices, backend, step };
}

const hasPuback = ({ received }) => received.some(({ cmd }) => cmd === 'puback');

it('all photos arrive in turns, and a waiting device gets a PINGRESP', async () => {
  const { broker, devices, step } = await setUp(7);
  while (!devices.every(hasPuback) && broker.counters.memoryEvictions === 0) await step();
  expect(broker.counters.memoryEvictions).toBe(0);
  expect(broker.partition.logEndOffset).toBe(7);
  expect(devices.at(-1).received.map(({ cmd }) => cmd)).toContain('pingresp');
  expect(devices.some(({ ended }) => ended)).toBe(false);
});

it('a large packet on a fast link does not wait for a turn', async () => {
  const { backend, step } = await setUp(4);
  for (let count = 0; count < 4; count++) await step();
  await publish(backend, TOPIC, { payload: Buffer.alloc(PHOTO_BYTES) });
});

it.each([
  [4, 1],
  [3, 0],
])('of %i devices, %i lose the turn of a stalled packet, because another waits', async (count, evictions) => {
  const { broker, devices, step } = await setUp(count);
  for (let index = 0; index < 4; index++) await step();
  for (let ms = 0; ms <= STALLED_INPUT.durationMs + STEP.ms; ms += STEP.ms) await step(devices.slice(1));
  expect(broker.counters.memoryEvictions).toBe(evictions);
  await untilTrue(() => devices[0].ended === (evictions === 1));
  while (!devices.slice(1).every(hasPuback)) await step(devices.slice(1));
});
