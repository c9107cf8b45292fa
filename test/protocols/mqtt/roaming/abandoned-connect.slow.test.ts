// The nodes share the test's event loop, so input that is sent and closed in one turn reaches them as after a pause.
import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import mqttPacket, { type Packet } from 'mqtt-packet';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import { WebSocket } from 'ws';
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { connectPacket, publishPacket } from '../../../helpers/mqtt-operations.ts';
import { rawMqtt } from '../../../helpers/raw-mqtt.ts';
import { PERSISTENT, ping } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster } from './roaming-fixture.ts';

vi.setConfig({ testTimeout: 30_000, hookTimeout: 30_000 });

let directory: string;
let ca: string;
let nodes: RoamingCluster;
beforeAll(async () => {
  directory = await mkdtemp(join(tmpdir(), 'polylog-abandoned-'));
  const certificates = await createCertificates(directory);
  ca = certificates.ca;
  const listener = (name: string, protocol: string, tls = '') =>
    `[[listener]]\nname = "${name}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n${tls}\n`;
  const toml =
    listener('mqtts', 'mqtt', certificates.toml) +
    listener('ws', 'mqtt-ws') +
    listener('wss', 'mqtt-ws', certificates.toml);
  nodes = await RoamingCluster.start({ toml });
});
afterAll(() => nodes.cluster.stop().finally(() => rm(directory, { recursive: true })));

/** Opens a connection, and returns a function that sends bytes and closes it. */
type Opener = (port: number, scheme: string) => Promise<(bytes: Buffer) => void>;

const socketClosedBy =
  (close: (socket: Socket) => void): Opener =>
  async (port, scheme) => {
    const host = '127.0.0.1';
    const socket = scheme === 'mqtts' ? connectTls({ host, port, ca }) : connect({ host, port });
    onTestFinished(() => void socket.destroy());
    await once(socket, scheme === 'mqtts' ? 'session' : 'connect');
    // A write inside a TLS callback is deferred, and the close would discard it.
    await nextTurn();
    return (bytes) => {
      socket.write(bytes);
      close(socket);
    };
  };

const webSocketClosedBy =
  (close: (socket: WebSocket) => void): Opener =>
  async (port, scheme) => {
    const socket = new WebSocket(`${scheme}://127.0.0.1:${port}`, 'mqtt', { ca });
    onTestFinished(() => socket.terminate());
    await once(socket, 'open');
    return (bytes) => {
      socket.send(bytes);
      close(socket);
    };
  };

const closed = socketClosedBy((socket) => socket.destroy());
const reset = socketClosedBy((socket) => socket.resetAndDestroy());
const terminated = webSocketClosedBy((socket) => socket.terminate());
/** The client does not read the server's Close frame, so the TCP connection stays open. */
const closeFrameSent = webSocketClosedBy((socket) => {
  socket.pause();
  socket.close();
});

/** Sends CONNECT and further packets, closes the connection, and returns the coordinator's result. */
async function abandon(nodeId: number, clientId: string, scheme: string, open: Opener, ...rest: Packet[]) {
  const listeners = nodes.cluster.node(nodeId).broker.listeners();
  const sendAndClose = await open(listeners.find(({ name }) => name === scheme)!.port, scheme);
  const packets = [connectPacket(5, { clientId, ...PERSISTENT }), ...rest];
  return new Promise((resolve) => {
    nodes.intercept(nodeId, /session.attach/, async (send) => {
      const result = await send();
      resolve(result);
      return result;
    });
    sendAndClose(Buffer.concat(packets.map((packet) => mqttPacket.generate(packet, { protocolVersion: 5 }))));
  });
}

const REFUSED = { reply: { reasonCode: 0x88 } };

describe('an abandoned CONNECT', () => {
  it.each([
    ['mqtt', 'FIN', closed],
    ['mqtt', 'RST', reset],
    ['mqtts', 'FIN', closed],
    ['ws', 'FIN', terminated],
    ['wss', 'FIN', terminated],
    ['ws', 'Close frame', closeFrameSent],
    ['wss', 'Close frame', closeFrameSent],
  ])('over %s with an unread %s does not displace a connection', async (scheme, _, open) => {
    const { id, coordinator, first } = nodes.newClient();
    const current = await nodes.connect(first, id);
    expect(await abandon(coordinator, id, scheme, open)).toMatchObject(REFUSED);
    await ping(current);
  });

  it.each<[string, Packet]>([
    ['DISCONNECT', { cmd: 'disconnect' }],
    ['SUBSCRIBE', { cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't/a', qos: 1 }] }],
    ['a QoS 2 publish', publishPacket('t/a', { payload: 'repeated', qos: 2, messageId: 1 })],
  ])('followed by %s does not displace a connection', async (_, packet) => {
    const { id, first, second } = nodes.newClient();
    const current = await nodes.connect(first, id);
    expect(await abandon(second, id, 'mqtt', closed, packet)).toMatchObject(REFUSED);
    await ping(current);
  });

  it('followed by a QoS 0 publish takes over and stores the message', async () => {
    const { id, topic, coordinator, first } = nodes.newClient();
    const watcher = await nodes.watch(first, topic);
    const previous = await nodes.connect(first, id);
    await abandon(
      coordinator,
      id,
      'mqtt',
      closed,
      { cmd: 'pingreq' },
      publishPacket(topic, { payload: 'a', qos: 0 }),
    );
    expect(await watcher.next()).toBe('a');
    expect(await previous.end()).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x8e }]);
  });

  it('whose grant arrives late does not displace its successor on the same node', async () => {
    const { id, coordinator, first } = nodes.newClient();
    nodes.hideTakeovers(coordinator);
    const abandoned = await rawMqtt(nodes.cluster.node(first).mqttPort, 5);
    const deliverGrant = await new Promise<() => void>((resolve) => {
      const restore = nodes.intercept(first, /session.attach/, async (send) => {
        restore();
        const grant = await send();
        return new Promise((deliver) => resolve(() => deliver(grant)));
      });
      abandoned.send(connectPacket(5, { clientId: id }));
    });
    abandoned.socket.end();
    const current = await nodes.connect(first, id);
    deliverGrant();
    expect(await abandoned.end()).toEqual([]);
    await ping(current);
  });
});
