// The shipped HAProxy configuration in front of three nodes. Only its addresses and the path of the CA are replaced.

import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import type { RequestListener } from 'node:http';
import { createServer as createHttpsServer, get } from 'node:https';
import { connect, createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { TLSSocket } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { serverRequest } from '../../src/cli/init/local-ca.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { Child, run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { minutesUntilProbe } from '../helpers/tcp-probes.ts';
import { until } from '../helpers/wait.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const SHIPPED = readFileSync(new URL('../../config/deploy/cluster/haproxy.cfg', import.meta.url), 'utf8');
const DEVICE_ADDRESS = '127.0.0.9';
const NODE_ADDRESS = '127.0.0.8';
const FLEET_NAME = 'hub.example';
const IS_ROOT = process.getuid!() === 0;
const HAS_IPV6 = Object.values(networkInterfaces()).some((list) =>
  list?.some(({ address }) => address === '::1'),
);
const PORTS = [8883, 8084, 9093, 9643];

/** Like a certificate from a public CA, it covers only the fleet's name. */
async function publicCertificate(directory: string) {
  return (await (await createCertificates(directory)).renew(serverRequest([FLEET_NAME]))).files;
}

/** Returns the free port that replaces each shipped one. */
async function writeConfig(directory: string, ca: string, template: string) {
  const ports: Record<string, number> = {};
  for (const port of PORTS) ports[port] = await freePort();
  const file = join(directory, 'haproxy.cfg');
  const config = template
    .replace(/polylog-\d/g, NODE_ADDRESS)
    .replace(/bind :(\d+)/g, (_, port) => `bind ${addressOf(ports[port]!)}`)
    .replace(/bind :::(\d+)/g, (_, port) => (HAS_IPV6 ? `bind ::1:${ports[port]}` : '#'))
    .replace(/(user|group) haproxy/g, (line) => (IS_ROOT ? line : ''))
    .replaceAll(':9643"', `:${ports[9643]}"`)
    .replace('/etc/haproxy/polylog-ca.pem', ca);
  writeFileSync(file, config);
  return { ports, file };
}

/** Starts HAProxy before a mock node, whose MQTT and Kafka ports answer with their number and the first bytes received. */
async function startWithMockNode(
  onRequest: RequestListener,
  { handshakeDelayMs = 0, template = SHIPPED, isSilent = false } = {},
) {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { cert, key, ca } = await publicCertificate(directory.path);
  const { ports, file } = await writeConfig(directory.path, ca, template);
  const admin = createHttpsServer({ cert: readFileSync(cert), key: readFileSync(key) }, onRequest);
  for (const port of PORTS) {
    const server = createServer({ pauseOnConnect: port === 9643 }, (socket) => {
      socket.on('error', () => {});
      if (port === 9643) setTimeout(() => admin.emit('connection', socket), handshakeDelayMs);
      else if (isSilent) socket.resume();
      else socket.once('data', (bytes) => socket.end(`${port} ${bytes.subarray(0, 12)}`));
    });
    onTestFinished(() => void server.close());
    await once(server.listen(ports[port], NODE_ADDRESS), 'listening');
  }
  const haproxy = new Child('haproxy', ['-db', '-n', '100', '-f', file]);
  onTestFinished(() => void haproxy.kill('SIGKILL'));
  return { haproxy, ports, ca: readFileSync(ca) };
}

test('HAProxy moves the devices of a vanished node, with their sessions and addresses', async (context) => {
  const directory = temporaryDirectory();
  onTestFinished(directory.remove);
  const { cert, key, ca } = await publicCertificate(directory.path);
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    cluster: NO_FALSE_EVICTIONS,
    listeners: {
      mqtt: { proxy_trusted: ['127.0.0.1'] },
      // Unlike a fleet's listener, one on loopback accepts only the listed names.
      https: { protocol: 'http', tls: { cert, key }, hosts: [FLEET_NAME] },
    },
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  await cluster.createTopic('commands', 3);
  const template = SHIPPED.replace(/"\$NODE_(\d)(:9643)?"/g, (_, nodeId, adminPort) =>
    cluster.hubs[nodeId - 1]!.address(adminPort ? 'https' : 'mqtt'),
  );
  const { ports, file } = await writeConfig(directory.path, ca, template);
  const port = ports[8883]!;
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

test.each([200, 503])('HAProxy forwards all four ports while readiness answers %i', async (status) => {
  const { haproxy, ports, ca } = await startWithMockNode(({ url }, response) =>
    response.writeHead(url === '/health/ready' ? status : 200).end(url),
  );
  if (status === 503) await haproxy.waitFor(/backend '?ready'? has no server available/);
  const ask = (port: number) => {
    const socket = connect(ports[port]!, '127.0.0.1');
    socket.write('hello');
    return text(socket);
  };
  expect(await until('HAProxy listens', () => ask(9093))).toBe('9093 hello');
  const proxySignature = '\r\n\r\n\0\r\nQUIT\n';
  for (const port of [8883, 8084]) expect(await ask(port)).toBe(`${port} ${proxySignature}`);
  const [response] = await once(
    get(`https://${addressOf(ports[9643]!)}/page`, { ca, servername: FLEET_NAME }),
    'response',
  );
  expect(await text(response)).toBe('/page');
});

test("HAProxy checks under the fleet's name, serves IPv6, and gives up root", async () => {
  const names = new Set<unknown>();
  const { haproxy, ports } = await startWithMockNode(({ headers, socket }, response) => {
    names.add(headers.host).add((socket as TLSSocket).servername);
    response.end();
  });
  await until('a check has arrived', () => names.size > 0);
  expect([...names]).toEqual([FLEET_NAME]);
  const socket = connect(ports[9093]!, HAS_IPV6 ? '::1' : '127.0.0.1');
  socket.write('hello');
  expect(await text(socket)).toBe('9093 hello');
  expect(`${await run('ps', ['-o', 'uid=', '-p', `${haproxy.pid}`])}`.trim()).not.toBe('0');
});

test('HAProxy keeps a busy node, whose handshakes and answers take seconds', async () => {
  let answers = 0;
  const { haproxy } = await startWithMockNode(
    (_, response) => setTimeout(() => response.end(() => answers++), 2500),
    { handshakeDelayMs: 2500 },
  );
  // A server's first check decides alone, and there are six servers.
  await until('every check has ended', () => answers >= 6 || haproxy.output.includes('DOWN'));
  expect(haproxy.output).not.toContain('DOWN');
});

test.each([
  ['as shipped, sends no probes', SHIPPED, 0],
  ['with its clitcpka lines, probes an idle device', SHIPPED.replace(/#(?=(option )?clitcpka)/g, ''), 3],
])('HAProxy, %s', async (_, template, minutes) => {
  const { ports } = await startWithMockNode((_, response) => response.end(), { template, isSilent: true });
  const device = await until('HAProxy listens', async () => {
    const socket = connect(ports[8883]!, '127.0.0.1');
    await once(socket, 'connect');
    return socket;
  });
  onTestFinished(() => void device.destroy());
  await expect.poll(() => minutesUntilProbe(ports[8883]!, device.localPort!)).toBe(minutes);
});
