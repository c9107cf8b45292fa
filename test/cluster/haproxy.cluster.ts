// The shipped HAProxy configuration in front of three nodes. Only its addresses and the path of the CA are replaced.
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { connectPacket, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { addressOf, freePort } from '../helpers/ports.ts';
import { RawMqtt } from '../helpers/raw-mqtt.ts';
import { until } from '../helpers/wait.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';

const SHIPPED = readFileSync(new URL('../../config/deploy/cluster/haproxy.cfg', import.meta.url), 'utf8');
const DEVICE_ADDRESS = '127.0.0.9';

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
  const port = await freePort();
  const file = join(directory.path, 'haproxy.cfg');
  const text = SHIPPED.replace('bind :8883', `bind ${addressOf(port)}`)
    .replace('/etc/haproxy/polylog-ca.pem', ca)
    .replace(/polylog-(\d):8883 port 9643/g, (_, id) => {
      const hub = cluster.hubs[id - 1]!;
      return `${hub.address('mqtt')} port ${hub.port('https')}`;
    });
  writeFileSync(file, text);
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
