// A delayed packet on real sockets. packet-slices.test.ts has the rules.
import { once } from 'node:events';
import { connect, createServer } from 'node:tls';
import mqttPacket from 'mqtt-packet';
import { expect, onTestFinished, test, vi } from 'vitest';
import { createWebSocketStream, WebSocket } from 'ws';
import { PROMPT_WRITES_MIN, SEPARATE_WRITES } from '../../protocols/net/last-packet-delay.ts';
import { slicePackets } from '../../protocols/net/packet-slices.ts';
import { sliceLargeWrites } from '../../protocols/net/tls-writes.ts';
import { upgradeToWebSocket } from '../../protocols/net/websocket/upgrade.ts';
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
  const server = createServer({ cert, key }).listen(0, LOOPBACK);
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

test.each([
  ['TLS', 'pause'],
  ['TLS', 'end'],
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
  const sent = Buffer.concat(bursts);
  await untilTrue(() => Buffer.concat(received).length >= sent.length);
  expect(Buffer.concat(received)).toEqual(sent);
});
