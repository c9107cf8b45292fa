// A delayed packet on real sockets. packet-slices.test.ts has the rules.
import { once } from 'node:events';
import { connect, createServer } from 'node:tls';
import mqttPacket from 'mqtt-packet';
import { expect, onTestFinished, test, vi } from 'vitest';
import { createWebSocketStream, WebSocket } from 'ws';
import { endStream } from '../../protocols/net/end-stream.ts';
import {
  LastPacketDelay,
  PROMPT_WRITES_MIN,
  SEPARATE_WRITES,
} from '../../protocols/net/last-packet-delay.ts';
import { slicePackets } from '../../protocols/net/packet-slices.ts';
import { sliceLargeWrites } from '../../protocols/net/tls-writes.ts';
import { upgradeToWebSocket } from '../../protocols/net/websocket/upgrade.ts';
import { timers } from '../../storage/base/timers.ts';
import { certify } from '../helpers/pki.ts';
import { LOOPBACK } from '../helpers/ports.ts';
import { untilTrue } from '../helpers/wait.ts';

const SETTINGS = {
  host: LOOPBACK,
  origins: [],
  subprotocols: ['mqtt'],
  messageBytesMax: 1e6,
  unreadBytesMax: 1e6,
};

async function open(transport: string) {
  const { cert, key } = await certify('hub');
  const server = createServer({ cert, key, allowHalfOpen: true }).listen(0, LOOPBACK);
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  const options = { host: LOOPBACK, port: server.address().port, rejectUnauthorized: false };
  const client =
    transport === 'TLS'
      ? connect(options)
      : createWebSocketStream(new WebSocket(`wss://${LOOPBACK}:${options.port}`, 'mqtt', options));
  const [socket] = await once(server, 'secureConnection');
  sliceLargeWrites(socket);
  const stream =
    transport === 'TLS'
      ? socket
      : await new Promise((onUpgraded, onRejected) =>
          upgradeToWebSocket(socket, SETTINGS, { onUpgraded, onRejected }),
        );
  onTestFinished(() => {
    client.destroy();
    stream.destroy();
  });
  slicePackets(stream);
  return { client, stream: stream.on('error', () => undefined).resume() };
}

test.each(['TLS', 'WebSocket'])('acknowledgements over %s do not count as requests', async (transport) => {
  vi.spyOn(SEPARATE_WRITES, 'take').mockReturnValue(1);
  const offer = vi.spyOn(LastPacketDelay.prototype, 'offer');
  // No pause ends the series, however slow the machine is.
  const setTimer = timers.setTimeout;
  vi.spyOn(timers, 'setTimeout').mockImplementation((callback) => setTimer(callback, 60_000));
  onTestFinished(() => void vi.restoreAllMocks());
  const { client, stream } = await open(transport);
  client.resume();
  const packet = mqttPacket.generate({ cmd: 'publish', topic: 'a', payload: '', qos: 1, messageId: 1 });
  for (let count = 0; count < 4 * PROMPT_WRITES_MIN; count++) {
    await new Promise((resolve) => stream.write(Buffer.concat([packet, packet]), resolve));
    for (const _ of [1, 2]) {
      client.write(mqttPacket.generate({ cmd: 'puback', messageId: 1 }));
      await once(stream, 'data');
    }
  }
  expect(offer.mock.results.filter(({ value }) => value)).toHaveLength(3 * PROMPT_WRITES_MIN);
});

test.each([
  ['TLS', 'pause'],
  ['TLS', 'end'],
  ['TLS', "client's end"],
  ['WebSocket', 'pause'],
  ['WebSocket', 'end'],
])('a feed over %s is complete after its %s', async (transport, event) => {
  const exhausted = vi.spyOn(SEPARATE_WRITES, 'take').mockReturnValue(1);
  onTestFinished(() => exhausted.mockRestore());
  const { client, stream } = await open(transport);
  const received: Buffer[] = [];
  client.on('data', (chunk) => received.push(chunk));
  const bursts = Array.from({ length: 4 * PROMPT_WRITES_MIN }, (_, index) =>
    Buffer.concat(
      ['a', 'b'].map((topic) => mqttPacket.generate({ cmd: 'publish', topic, payload: `${index}` })),
    ),
  );
  for (const burst of bursts) await new Promise((resolve) => stream.write(burst, resolve));
  if (event === 'end') stream.end();
  if (event === "client's end") {
    stream.once('end', () => endStream(stream));
    client.end();
  }
  const sent = Buffer.concat(bursts);
  await untilTrue(() => Buffer.concat(received).length >= sent.length);
  expect(Buffer.concat(received)).toEqual(sent);
});
