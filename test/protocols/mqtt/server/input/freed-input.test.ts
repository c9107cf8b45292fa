// Large input is freed once it has been handled. A later use of it would find an empty buffer.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { duplexPair } from 'node:stream';
import { generate } from 'mqtt-packet';
import { expect, it, onTestFinished, vi } from 'vitest';
import { nextTurn } from '../../../../../storage/base/event-loop.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { seededRandom } from '../../../../helpers/faulty-file-system.ts';
import { publishPacket } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { serve } from '../../front-end-fixture.ts';

/** Smaller and larger than a socket's chunk, so that chunks hold several packets and packets span chunks. */
const PAYLOADS = [9000, 64_000, 20, 30_000, 200_000, 5000, 65_536, 17_000].map((bytes) => randomBytes(bytes));

const packetsTo = (topicOf: (index: number) => string, fields = {}) =>
  PAYLOADS.map((payload, index) =>
    publishPacket(topicOf(index), { messageId: index + 1, payload, ...fields }),
  );

async function subscribe(client: RawMqtt, topic: string): Promise<RawMqtt> {
  client.send({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic, qos: 0 }] });
  await client.expect('suback');
  return client;
}

async function expectPayloads(client: RawMqtt, payloads = PAYLOADS): Promise<void> {
  for (const payload of payloads) expect(payload.equals((await client.expect('publish')).payload)).toBe(true);
}

it('frees the input of stored publishes without a garbage collection', async () => {
  const device = await (await serve()).client(5);
  const freedSizes: number[] = [];
  const { transfer } = ArrayBuffer.prototype;
  const spy = vi.spyOn(ArrayBuffer.prototype, 'transfer').mockImplementation(function (
    this: ArrayBuffer,
    length,
  ) {
    freedSizes.push(this.byteLength);
    return transfer.call(this, length);
  });
  onTestFinished(() => spy.mockRestore());

  device.send(...packetsTo(() => 'a'));
  for (const _payload of PAYLOADS) await device.expect('puback');

  const sum = (sizes: number[]) => sizes.reduce((total, size) => total + size, 0);
  expect(sum(freedSizes)).toBeGreaterThan(sum(PAYLOADS.map(({ length }) => length)));
});

it.each([1, 2])('retries large publishes at QoS %i after a temporary fault', async (qos) => {
  const { client, hub, frontEnd } = await serve();
  const partition = hub.topics.getOrCreate('a').partitions[0] as FakePartition;
  partition.rejection = { refused: 'disk-full', message: 'the disk is full' };
  const [device, watcher] = [await client(5), await subscribe(await client(5), 'a')];

  device.send(...packetsTo(() => 'a', { qos }), { cmd: 'pingreq' });
  await device.expect('pingresp');
  expect(frontEnd.counters.publishesWaiting).toBe(PAYLOADS.length);
  partition.rejection = undefined;
  hub.clock.advance(5000);

  await expectPayloads(watcher);
});

it.each([0, 1, 2, 3])(
  'stores intact messages in order despite backpressure, a rate limit and failed flushes (seed %i)',
  async (seed) => {
    const random = seededRandom(seed);
    const below = (count: number) => Math.floor(random() * count);
    const { client, hub } = await serve({
      publishRateMax: seed % 2 === 0 ? 0 : 5,
      receiveMaximum: seed % 4 < 2 ? 1024 : 3,
      // The clock runs faster than the sockets.
      qos0LagMaxMs: 0,
    });
    const partition = hub.topics.getOrCreate('a').partitions[0] as FakePartition;
    const device = await client(5, { keepalive: 0 });
    const watcher = await subscribe(await client(5, { keepalive: 0 }), 'a');
    hub.flushMode = 'manual';
    const payloads = Array.from({ length: 30 }, () => PAYLOADS[below(PAYLOADS.length)]!);
    let input = Buffer.concat(
      payloads.map((payload, index) =>
        device.encode(publishPacket('a', { qos: 1 + below(2), messageId: index + 1, payload })),
      ),
    );

    let isDone = false;
    const delivered = expectPayloads(watcher, payloads).finally(() => {
      isDone = true;
    });
    for (; !isDone && !device.ended; await nextTurn()) {
      const length = below(2) === 0 ? below(10_000) : below(150_000);
      if (input.length > 0) device.send(input.subarray(0, length));
      input = input.subarray(length);
      partition.rejection =
        below(25) === 0 ? { refused: 'disk-full', message: 'the disk is full' } : undefined;
      if (partition.rejection !== undefined) partition.fail(partition.rejection);
      else if (below(4) === 0) partition.flush();
      if (below(3) === 0) hub.clock.advance(100);
    }

    expect(device.ended).toBe(false);
    await delivered;
  },
);

it('keeps the retained messages and the will of a closed connection', async () => {
  const { client, raw } = await serve();
  const watcher = await subscribe(await client(5), 'will');
  const will = { topic: 'will', payload: PAYLOADS[3] };
  const device = await raw(5);

  device.send(
    { cmd: 'connect', protocolVersion: 5, clientId: 'camera', will },
    ...packetsTo((index) => `a/${index}`, { retain: true }),
  );
  await device.expect('connack');
  for (const _payload of PAYLOADS) await device.expect('puback');
  device.socket.destroy();

  await expectPayloads(watcher, [will.payload]);
  for (const [index, payload] of PAYLOADS.entries())
    await expectPayloads(await subscribe(await client(5), `a/${index}`), [payload]);
});

it('delivers to a subscriber that reads only after the publisher has left', async () => {
  const { client } = await serve();
  const [device, watcher] = [await client(5), await subscribe(await client(5), 'a')];
  const rounds = Array.from({ length: 20 }, () => PAYLOADS);
  watcher.socket.pause();

  for (const _round of rounds) device.send(...packetsTo(() => 'a', { qos: 0 }));
  device.send({ cmd: 'disconnect' });
  await device.end();
  watcher.socket.resume();

  await expectPayloads(watcher, rounds.flat());
});

it("leaves the chunks of an embedding program's stream alone", async () => {
  const { client, frontEnd } = await serve();
  const watcher = await subscribe(await client(5), 'a');
  const [device, stream] = duplexPair();
  onTestFinished(() => void device.destroy());
  const security = { settings: {} };
  void frontEnd.accept({
    stream,
    listener: 'embedded',
    remoteAddress: '',
    isWebSocket: false,
    rejection: undefined,
    security,
  });
  device.write(generate({ cmd: 'connect', clientId: 'program' }));
  await once(device, 'data');
  const packet = Buffer.from(generate(publishPacket('a', { qos: 0, payload: PAYLOADS[1] })));

  for (let count = 0; count < 2; count++) {
    device.write(packet);
    await expectPayloads(watcher, [PAYLOADS[1]]);
  }
});
