// Small firmware disconnects at a TLS record that exceeds its input buffer. A relay reads the size of each record.
import { once } from 'node:events';
import { connect as connectTcp, createServer } from 'node:net';
import { connectAsync } from 'mqtt';
import { expect, onTestFinished, test, vi } from 'vitest';
import { LastPacketDelay, SEPARATE_WRITES } from '../../protocols/net/last-packet-delay.ts';
import { ThreadSocket } from '../../protocols/net/threads/thread-socket.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { Queue } from '../helpers/mqtt-clients.ts';
import { connect, publish } from '../helpers/mqtt-operations.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { listener } from '../protocols/mqtt/server/security/fixture.ts';

const HEADER_BYTES = 5;
/** The content type and authentication tag of TLS 1.3. */
const TRAILER_BYTES = 17;
const TLS = 'tls.cert = "hub.pem"\ntls.key = "hub.key"\n';
const payloads = (count: number) => Array.from({ length: count }, (_, index) => `${index}`.padEnd(300));

const configOf = (ioThreads: number, settings = '') =>
  `topics.state_partitions = 1\nserver.io_threads = ${ioThreads}\n` +
  listener('kafka', TLS, 'kafka') +
  listener('mqtts', TLS + settings) +
  listener('wss', TLS, 'mqtt-ws') +
  listener('plain', '');

async function start(scheme: string, ioThreads: number, options = {}) {
  const { path, remove } = temporaryDirectory();
  const { ca } = await createCertificates(path);
  const hub = await startSecureHub(configOf(ioThreads), { directory: path });
  onTestFinished(() => hub.stop().finally(remove));
  const recordSizes: number[] = [];
  const relay = createServer((device) => {
    const upstream = connectTcp(hub.port(scheme), '127.0.0.1').on('error', () => device.destroy());
    device
      .on('error', () => upstream.destroy())
      .pipe(upstream)
      .pipe(device);
    let bytes = Buffer.alloc(0);
    upstream.on('data', (chunk) => {
      bytes = Buffer.concat([bytes, chunk]);
      while (bytes.length >= HEADER_BYTES && bytes.length >= HEADER_BYTES + bytes.readUInt16BE(3)) {
        recordSizes.push(bytes.readUInt16BE(3) - TRAILER_BYTES);
        bytes = bytes.subarray(HEADER_BYTES + bytes.readUInt16BE(3));
      }
    });
  }).listen(0, '127.0.0.1');
  onTestFinished(() => void relay.close());
  await once(relay, 'listening');
  const device = await connectAsync(`${scheme}://127.0.0.1:${relay.address().port}/mqtt`, {
    ca,
    ecdhCurve: 'X25519',
    wsOptions: { ecdhCurve: 'X25519' },
    clientId: 'pump',
    clean: false,
    reconnectPeriod: 0,
    ...options,
  });
  onTestFinished(() => device.endAsync(true));
  const messages = new Queue<string>();
  device.on('message', (_topic, payload) => messages.push(`${payload}`));
  const receive = async (count: number) => {
    const received: string[] = [];
    while (received.length < count) received.push(await messages.next());
    return received;
  };
  const backend = await connect(hub.port('plain'));
  return {
    hub,
    device,
    backend,
    receive,
    recordSizes,
    largestRecord: () => Math.max(...recordSizes.splice(0)),
  };
}

test.each([
  ['mqtts', 0],
  ['mqtts', 1],
  ['wss', 0],
  ['wss', 1],
])(
  'settings and queued commands arrive in records of 1 KiB (%s, %i I/O threads)',
  async (scheme, ioThreads) => {
    const { device, backend, receive, largestRecord } = await start(scheme, ioThreads);
    for (const payload of payloads(20))
      await publish(backend, `pump/${payload.trim()}`, { payload, retain: true });
    await device.subscribeAsync('pump/#', { qos: 1 });
    expect((await receive(20)).sort()).toEqual(payloads(20).sort());
    expect(largestRecord()).toBeLessThanOrEqual(1024);

    // The response shows that the hub has read the acknowledgements.
    await device.unsubscribeAsync('other');
    await device.endAsync();
    for (const payload of payloads(48)) await publish(backend, 'pump/command', { payload });
    device.reconnect();
    expect(await receive(48)).toEqual(payloads(48));
    expect(largestRecord()).toBeLessThanOrEqual(1024);

    await publish(backend, 'pump/image', { payload: 'x'.repeat(200_000) });
    expect(await receive(1)).toEqual(['x'.repeat(200_000)]);
    expect(largestRecord()).toBe(1024);
  },
);

test.each([0, 1])('a record cuts no packet that fits in one (%i I/O threads)', async (ioThreads) => {
  const { device, backend, receive, recordSizes } = await start('mqtts', ioThreads);
  const topics = Array.from({ length: 50 }, (_, index) => `pump/${10 + index}`);
  for (const topic of topics) await publish(backend, topic, { payload: 'x'.repeat(40), retain: true });
  recordSizes.length = 0;
  await device.subscribeAsync('pump/#', { qos: 1 });
  await receive(50);
  const [subackBytes, publishBytes] = [5, 53];
  let position = -subackBytes;
  const cutBytes = recordSizes.map((size) => {
    position += size;
    return position % publishBytes;
  });
  expect(position).toBe(50 * publishBytes);
  expect(cutBytes).toEqual(recordSizes.map(() => 0));
});

test.each([
  ['mqtts', 0],
  ['mqtts', 1],
  ['wss', 0],
  ['wss', 1],
])('the last record before a pause holds only one packet (%s, %i I/O threads)', async (scheme, ioThreads) => {
  const { device, backend, receive, recordSizes } = await start(scheme, ioThreads);
  const frameHeaderBytes = scheme === 'wss' ? 2 : 0;
  const payload = 'x'.repeat(80);
  // The second count exceeds the early ends of a TLS 1.3 connection.
  for (const [prefix, count] of Object.entries({ a: 5, b: 5000, c: 5 })) {
    const topicOf = (index: number) => `${prefix}/${1000 + index}`;
    for (let index = 1; index < count; index++)
      backend.send({ cmd: 'publish', topic: topicOf(index), payload, retain: true });
    await publish(backend, topicOf(0), { payload, retain: true });
    await device.subscribeAsync(`${prefix}/#`);
    await receive(count);
    expect(recordSizes.at(-1)).toBeLessThanOrEqual(frameHeaderBytes + 4 + topicOf(0).length + payload.length);
  }
});

/** Makes the main thread short of separate writes. Returns a function that counts the delayed packets. */
function watchDelays(): () => number {
  vi.spyOn(SEPARATE_WRITES, 'take').mockReturnValue(1);
  const offer = vi.spyOn(LastPacketDelay.prototype, 'offer');
  onTestFinished(() => void vi.restoreAllMocks());
  return () => offer.mock.results.filter(({ value }) => value).length;
}

test.each([
  ['mqtts', 0],
  ['wss', 0],
  ['mqtts', 1],
])('a small window loses no place to a delayed packet (%s, %i I/O threads)', async (scheme, ioThreads) => {
  const countDelays = watchDelays();
  const toThread = vi.spyOn(ThreadSocket.prototype, 'noteWindowInThread');
  const options = { protocolVersion: 5, properties: { receiveMaximum: 3 } };
  const { device, backend, receive } = await start(scheme, ioThreads, options);
  await device.subscribeAsync('pump/#', { qos: 1 });
  const sent = payloads(300);
  for (const [index, payload] of sent.entries())
    backend.send({ cmd: 'publish', topic: 'pump/feed', payload, qos: 1, messageId: index + 1 });
  expect(await receive(sent.length)).toEqual(sent);
  expect(countDelays()).toBe(0);
  expect(toThread.mock.calls).toEqual(ioThreads === 0 ? [] : [[3]]);
});

test.each(['mqtts', 'wss'])('the responses to pipelined requests are not delayed (%s)', async (scheme) => {
  const countDelays = watchDelays();
  const { device, receive } = await start(scheme, 0);
  await device.subscribeAsync('pump/echo');
  for (let round = 0; round < 50; round++) {
    for (const payload of ['first', 'second']) device.publish('pump/echo', payload);
    expect(await receive(2)).toEqual(['first', 'second']);
  }
  expect(countDelays()).toBe(0);
});

test('a reload changes the record size of new connections', async () => {
  const { hub, device, backend, receive, largestRecord } = await start('mqtts', 0);
  expect(hub.broker.config.listeners[0].tls).not.toHaveProperty('recordBytesMax');
  await device.subscribeAsync('firmware', { qos: 1 });
  await hub.reload(configOf(0, 'tls.record_size_max = "16KiB"'));
  await device.endAsync();
  await publish(backend, 'firmware', { payload: 'x'.repeat(40_000) });
  device.reconnect();
  expect(await receive(1)).toEqual(['x'.repeat(40_000)]);
  expect(largestRecord()).toBe(16_384);
});
