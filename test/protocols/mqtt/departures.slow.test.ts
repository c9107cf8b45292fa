// Many clients that leave together are unregistered over several turns of the event loop.
import { Duplex, PassThrough } from 'node:stream';
import { generate } from 'mqtt-packet';
import { expect, it } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { connectPacket, subscribe } from '../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { countingClock } from '../../helpers/work-clock.ts';
import { useWorkClock } from '../../helpers/work-turns.ts';
import { type Serving, serve } from './front-end-fixture.ts';

const CLIENTS = 200;
const DEPARTURE_MS = 0.25;
const encode = (packet) => generate(packet, { protocolVersion: 5 });

const accept = ({ frontEnd }: Serving, stream: Duplex) =>
  frontEnd.accept({
    stream,
    listener: 'mqtt',
    remoteAddress: '',
    isWebSocket: false,
    rejection: undefined,
    security: { settings: {} },
  });

/** Connects over streams in memory, whose events the test can raise within one turn. */
async function connectFleet(serving: Serving): Promise<Duplex[]> {
  let replies = 0;
  const streams: Duplex[] = [];
  for (let index = 0; index < CLIENTS; index++) {
    const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done(void replies++) });
    await accept(serving, stream);
    const will = { topic: `gone/${index}`, payload: Buffer.from('x'), qos: 0 };
    const properties = { sessionExpiryInterval: 600 };
    stream.push(encode(connectPacket(5, { clientId: `device-${index}`, keepalive: 10, will, properties })));
    streams.push(stream);
  }
  await untilTrue(() => replies === CLIENTS);
  useWorkClock(countingClock(DEPARTURE_MS));
  return streams;
}

const connectedCount = ({ frontEnd }: Serving) => frontEnd.messaging!.clients.count;

it.each([
  ['closes its side', (stream: Duplex) => stream.push(null)],
  ['is reset', (stream: Duplex) => stream.destroy()],
  [
    'disconnects with its will',
    (stream: Duplex) => stream.push(encode({ cmd: 'disconnect', reasonCode: 4 })),
  ],
])(
  'when a fleet %s, a turn ends only some sessions, and every will is published once',
  async (_name, leave) => {
    const serving = await serve();
    const streams = await connectFleet(serving);
    const watcher = await serving.client(5);
    await subscribe(watcher, { topic: 'gone/#', qos: 0 });
    for (const stream of streams) leave(stream);
    await nextTurn();
    expect(connectedCount(serving)).toBeGreaterThan(CLIENTS / 2);
    expect(connectedCount(serving)).toBeLessThan(CLIENTS);
    const wills = new Set<string>();
    for (const _ of streams) wills.add((await watcher.expect('publish')).topic);
    expect([wills.size, connectedCount(serving)]).toEqual([CLIENTS, 1]);
    watcher.send({ cmd: 'pingreq' });
    await watcher.expect('pingresp');
  },
);

it('a client that returns before its DISCONNECT had its turn resumes its session, without a will', async () => {
  const serving = await serve();
  const streams = await connectFleet(serving);
  const watcher = await serving.client(5);
  await subscribe(watcher, { topic: 'gone/#', qos: 0 });
  const replies = new PassThrough();
  const stream = new Duplex({ read() {}, write: (chunk, _encoding, done) => replies.write(chunk, done) });
  await accept(serving, stream);
  await nextTurn();
  for (const each of streams) each.push(encode({ cmd: 'disconnect', reasonCode: 0 }));
  stream.push(encode(connectPacket(5, { clientId: `device-${CLIENTS - 1}`, clean: false })));
  await untilTrue(() => replies.readableLength > 0 && connectedCount(serving) === 2);
  // Session Present, and the reason code.
  expect([...replies.read().subarray(2, 4)]).toEqual([1, 0]);
  watcher.send({ cmd: 'pingreq' });
  await watcher.expect('pingresp');
});

it('a will precedes the messages of a device that returns under another client ID', async () => {
  const serving = await serve();
  const streams = await connectFleet(serving);
  const watcher = await serving.client(5);
  const topic = `gone/${CLIENTS - 1}`;
  await subscribe(watcher, { topic, qos: 0 });
  const stream = new Duplex({ read() {}, write: (_chunk, _encoding, done) => done() });
  await accept(serving, stream);
  await nextTurn();
  for (const each of streams) each.push(encode({ cmd: 'disconnect', reasonCode: 4 }));
  stream.push(encode(connectPacket(5, { clientId: 'another' })));
  stream.push(encode({ cmd: 'publish', topic, payload: 'back', qos: 0 }));
  const next = async () => String((await watcher.expect('publish')).payload);
  expect([await next(), await next()]).toEqual(['x', 'back']);
});
