// The etcd client against one real member: other writers, and connections that are never answered.
import { ok } from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, mkdirSync } from 'node:fs';
import net from 'node:net';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { openClusterStore } from '../../src/cluster/etcd/etcd-store.ts';
import { connectEtcd } from '../../src/cluster/etcd/grpc-etcd.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { recordingLogger } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { put } from '../helpers/meta-store-contract.ts';
import { LOOPBACK } from '../helpers/ports.ts';
import { until } from '../helpers/wait.ts';
import { EtcdCluster } from './harness/etcd-cluster.ts';

const directory = temporaryDirectory();
const etcd = await EtcdCluster.start(directory.path, { members: 1 });
const memberPort = etcd.members[0]!.port;
afterAll(async () => {
  await etcd.stop();
  directory.remove();
});

function connect(port = memberPort) {
  const client = connectEtcd({ endpoints: [{ host: LOOPBACK, port }] }, SYSTEM_CLOCK);
  onTestFinished(() => client.close());
  return client;
}

async function open(name: string) {
  const client = connect();
  const store = await openClusterStore({ etcd: client, name, clock: SYSTEM_CLOCK, log: recordingLogger([]) });
  onTestFinished(() => store.close());
  return { client, store };
}

test('with another writer in etcd, syncs see every write without scanning the prefix', async () => {
  const [{ client, store }, peer, other] = [await open('edge'), await open('edge'), await open('other')];
  const reads = vi.spyOn(client, 'range');
  for (let round = 0; round < 100; round++) {
    await put(peer.store, 'key', round);
    await put(other.store, 'key', round);
    expect((await store.get('key'))?.value).toBe(round);
  }
  // The first scan finds the other writer. A busy machine can delay the watch enough to cause a few more.
  expect(reads.mock.calls.filter(([{ limit }]) => limit > 1).length).toBeLessThan(25);
  expect([await store.confirm(), store.cachedList('').length]).toEqual([true, 1]);
});

test.each([
  ['the first attempt hangs', 0],
  ['an attempt hangs after a failed one', 1],
])('the client connects again if %s, and closes that socket', async (_, resets) => {
  let connections = 0;
  let hung: net.Socket | undefined;
  const proxy = net.createServer((socket) => {
    socket.on('error', () => {});
    if (++connections <= resets) socket.destroy();
    else if (hung === undefined) hung = socket.resume();
    else socket.pipe(net.connect(memberPort, LOOPBACK).on('error', () => {})).pipe(socket);
  });
  await once(proxy.listen(0, LOOPBACK), 'listening');
  onTestFinished(() => void proxy.close());
  const client = connect((proxy.address() as net.AddressInfo).port);
  await until('etcd responds', () => client.range({ start: 'a', end: 'b', limit: 1 }), 30_000);
  await until('the hung connection is closed', () => ok(hung?.destroyed), 10_000);
});

test('the client presents its renewed certificate once etcd refuses the expired one', async () => {
  const home = join(directory.path, 'tls');
  mkdirSync(home);
  const { server, client: issue } = await createCertificates(home);
  const secured = await EtcdCluster.start(home, { members: 1, tls: server.files });
  onTestFinished(() => secured.stop());
  const { files: tls } = await issue('hub', { expiresAtMs: Date.now() - 60_000 });
  const client = connectEtcd(
    { endpoints: [{ host: LOOPBACK, port: secured.members[0]!.port }], tls },
    SYSTEM_CLOCK,
  );
  onTestFinished(() => client.close());
  const read = () => client.range({ start: 'a', end: 'b', limit: 1 });
  await expect(read()).rejects.toMatchObject({ code: 'unavailable' });
  const renewed = await issue('hub');
  for (const file of ['cert', 'key'] as const) copyFileSync(renewed.files[file], tls[file]);
  await until('etcd responds', read);
});
