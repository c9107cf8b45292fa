// Every kind of outgoing connection, to a name with two loopback addresses. The handshake is delayed at the TCP handle.
import dns from 'node:dns';
import { once } from 'node:events';
import { type AddressInfo, createServer, getDefaultAutoSelectFamilyAttemptTimeout, Socket } from 'node:net';
import { afterAll, beforeAll, describe, it, vi } from 'vitest';
import { openRemoteSocket } from '../../protocols/mqtt/bridge/remote-socket.ts';
import { S3Client } from '../../src/backup/targets/s3-client.ts';
import { Channel } from '../../src/cluster/etcd/channel.ts';
import { tcpTransport } from '../../src/cluster/peers/tcp-transport.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { ServiceClient } from '../../src/security/http-logins/service-client.ts';
import { readJwks } from '../../src/security/users/jwks.ts';
import { neverAborted, testTarget } from '../helpers/sink-writer.ts';
import { captureCommand } from '../src/cli/run-command.ts';

const HOST = 'localhost';
const DEAD = '127.0.0.2';
const HANDSHAKE_MS = 1000;

const bridge = (scheme: string) => async (port: number) => {
  const { stream, opened } = openRemoteSocket({ url: `${scheme}://${HOST}:${port}`, tls: {} }, () => {});
  stream.on('error', () => {});
  await opened.finally(() => stream.destroy());
};
const command = (text: string) => (port: number) => captureCommand(`${text}://${HOST}:${port}`, '', {});

const CLIENTS: Record<string, (port: number) => Promise<unknown>> = {
  ...Object.fromEntries(
    ['mqtt', 'mqtts', 'ws', 'wss'].map((scheme) => [`a bridge over ${scheme}`, bridge(scheme)]),
  ),
  ...Object.fromEntries(
    ['mqtt', 'mqtts', 'ws'].map((scheme) => [`the CLI over ${scheme}`, command(`pub a 1 --url ${scheme}`)]),
  ),
  'the CLI over HTTP': command('topics list --admin http'),
  'an HTTP sink': (port) => testTarget({ url: `http://${HOST}:${port}` }),
  'a Kafka sink': (port) => testTarget({ url: `kafka://${HOST}:${port}` }),
  'a PostgreSQL sink': (port) => testTarget({ url: `postgres://hub@${HOST}:${port}/hub`, table: 'readings' }),
  'a key set': (port) => readJwks({ url: `http://${HOST}:${port}` }, neverAborted()),
  'a login service': async (port) => {
    const client = new ServiceClient(
      { url: `http://${HOST}:${port}`, timeoutMs: 5000, headers: [] },
      SYSTEM_CLOCK,
    );
    await client.post('{}').finally(() => client.close());
  },
  S3: async (port) => {
    const client = new S3Client('backups', {
      endpoint: `http://${HOST}:${port}`,
      accessKeyId: 'a',
      secretAccessKey: 'b',
    });
    await client.send({ method: 'GET', path: '' }, undefined).finally(() => client.close());
  },
  'a peer': async (port) => {
    const transport = tcpTransport({ name: 'test', peer: { secrets: [] } });
    await transport.connect({ host: HOST, port }, 2000).finally(() => transport.close());
  },
  // grpc-js keeps its attempts open side by side, and needs no option.
  etcd: async (port) => {
    const channel = new Channel({ host: HOST, port }, undefined, SYSTEM_CLOCK);
    await new Promise((resolve) => channel.client.waitForReady(Date.now() + 3000, resolve));
    channel.abandon();
  },
};

describe.each([
  ['whose handshake takes a second', ['127.0.0.1', '::1'], HANDSHAKE_MS],
  ['whose first address is dead', [DEAD, '127.0.0.1'], 0],
])('to a name %s', (_title, names, delayMs) => {
  const defaultMs = getDefaultAutoSelectFamilyAttemptTimeout();
  beforeAll(() => {
    const addresses = names.map((address) => ({ address, family: address === '::1' ? 6 : 4 }));
    vi.spyOn(dns, 'lookup').mockImplementation((name, options, callback = options) => {
      const found = name === HOST ? addresses : [{ address: name, family: 4 }];
      process.nextTick(callback, null, ...(options.all ? [found] : [found[0].address, found[0].family]));
    });
    vi.spyOn(dns.promises, 'lookup').mockResolvedValue(addresses);
    const probe = new Socket().on('error', () => {}).connect({ host: HOST, port: 1, lookup() {} });
    const handles = Object.getPrototypeOf(probe._handle);
    probe.destroy();
    const { connect } = handles;
    vi.spyOn(handles, 'connect').mockImplementation(function (request, address, port) {
      if (address !== DEAD) setTimeout(() => connect.call(this, request, address, port), delayMs);
      return 0;
    });
  });
  afterAll(() => void vi.restoreAllMocks());

  it.concurrent.for(Object.keys(CLIENTS))(
    '%s connects',
    { timeout: 30_000 },
    async (name, { expect, onTestFinished }) => {
      let isReached = false;
      const server = createServer((socket) => {
        isReached = true;
        socket.on('error', () => {}).destroy();
      });
      onTestFinished(() => void server.close());
      await once(server.listen(0, '127.0.0.1'), 'listening');
      const outcome = await CLIENTS[name]((server.address() as AddressInfo).port).catch(String);
      await expect.poll(() => isReached || outcome).toBe(true);
      expect(getDefaultAutoSelectFamilyAttemptTimeout()).toBe(defaultMs);
    },
  );
});
