// The shipped HAProxy configuration in front of three nodes. Only its addresses and the path of the CA are replaced.

import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttpsServer } from 'node:https';
import { type AddressInfo, connect, createServer, type Server } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { until } from '../helpers/wait.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const SHIPPED = readFileSync(new URL('../../config/deploy/cluster/haproxy.cfg', import.meta.url), 'utf8');
const DEVICE_ADDRESS = '127.0.0.9';

async function writeConfig(directory: string, ca: string, serverOf: (nodeId: number) => string) {
  const port = await freePort();
  const file = join(directory, 'haproxy.cfg');
  const config = SHIPPED.replace('bind :8883', `bind ${addressOf(port)}`)
    .replace('/etc/haproxy/polylog-ca.pem', ca)
    .replace(/polylog-(\d):8883 port 9643/g, (_, id) => serverOf(Number(id)));
  writeFileSync(file, config);
  return { port, file };
}

test('HAProxy moves the devices of a vanished node, with their sessions and addresses', async (context) => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { cert, key, ca } = (await createCertificates(directory.path)).server.files;
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: { mqtt: { proxy_trusted: ['127.0.0.1'] }, https: { protocol: 'http', tls: { cert, key } } },
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  await cluster.createTopic('commands', 3);
  const { port, file } = await writeConfig(directory.path, ca, (nodeId) => {
    const hub = cluster.hubs[nodeId - 1]!;
    return `${hub.address('mqtt')} port ${hub.port('https')}`;
  });
  const haproxy = cluster.startClient('haproxy', ['haproxy', '-db', '-n', '100', '-f', file]);

  // Without a keep alive, only HAProxy can end a connection to a silent node.
  const connectDevice = (clientId: string) =>
    until(`${clientId} is connected`, async () => {
      const client = new RawMqtt(connect({ host: '127.0.0.1', port, localAddress: DEVICE_ADDRESS }), 4);
      onTestFinished(() => void client.socket.destroy());
      client.send(connectPacket(4, { clientId, clean: false }));
      return Object.assign(client, { connack: await client.expect('connack') });
    });
  const device = await connectDevice('device');
  await subscribe(device, 'commands/device');
  const view = await cluster.hubs[0]!.request<{ nodeId: number }>('GET', '/api/v1/mqtt/devices/device');
  expect(view).toMatchObject({ address: DEVICE_ADDRESS });

  cluster.hubs[view.nodeId - 1]!.process.pause();
  await device.end();
  await until('the command is stored', async () =>
    publish(await connectDevice('sender'), 'commands/device', { payload: 'open' }),
  );
  const returned = await connectDevice('device');
  expect(returned.connack.sessionPresent).toBe(true);
  expect(`${(await returned.expect('publish')).payload}`).toBe('open');
  expect(haproxy.log).toContain(`ready/node-${view.nodeId} is DOWN`);
  expect(haproxy.log).not.toContain('has no server available');
});

test('HAProxy uses the live nodes while none is ready', async () => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { cert, key, ca } = (await createCertificates(directory.path)).server.files;
  const admin = createHttpsServer({ cert: readFileSync(cert), key: readFileSync(key) }, ({ url }, response) =>
    response.writeHead(url === '/health/live' ? 200 : 503).end(),
  );
  const mqtt = createServer((socket) =>
    socket
      .on('error', () => {})
      .resume()
      .end('node'),
  );
  const listen = async (server: Server) => {
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return (server.address() as AddressInfo).port;
  };
  const node = `${addressOf(await listen(mqtt))} port ${await listen(admin)}`;
  const { port, file } = await writeConfig(directory.path, ca, () => node);
  const haproxy = new Child('haproxy', ['-db', '-n', '100', '-f', file]);
  onTestFinished(() => void haproxy.kill('SIGKILL'));
  await haproxy.waitFor(/backend '?ready'? has no server available/);
  await until('a node is reached', async () => (await text(connect(port, '127.0.0.1'))) === 'node');
});
