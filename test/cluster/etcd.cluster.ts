// The cluster store on three real etcd members with TLS and authentication.
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { openClusterStore } from '../../src/cluster/etcd/etcd-store.ts';
import { connectEtcd } from '../../src/cluster/etcd/grpc-etcd.ts';
import type { EtcdConfig } from '../../src/config/cluster.ts';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { createCertificates } from '../helpers/certificates.ts';
import { run } from '../helpers/child.ts';
import { recordingLogger } from '../helpers/hub.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { describeClusterStore, nextChange, put } from '../helpers/meta-store-contract.ts';
import { addressOf, LOOPBACK } from '../helpers/ports.ts';
import { EtcdCluster } from './harness/etcd-cluster.ts';

const directory = temporaryDirectory();
const certificates = await createCertificates(directory.path);
const filesOf = async (commonName: string) => (await certificates.client(commonName)).files;
const server = await certificates.renew({ usage: ['serverAuth', 'clientAuth'] });
const etcd = await EtcdCluster.start(directory.path, { tls: server.files, flags: ['--bcrypt-cost=4'] });
afterAll(async () => {
  await etcd.stop();
  directory.remove();
});

const root = await filesOf('root');
const etcdctl = (command: string, input = '') =>
  run(
    'etcdctl',
    [
      `--endpoints=https://${addressOf(etcd.members[0]!.port)}`,
      `--cacert=${root.ca}`,
      `--cert=${root.cert}`,
      `--key=${root.key}`,
      ...command.split(' '),
    ],
    { input },
  );
for (const command of [
  'user add root:root-password',
  'user add hub:hub-password',
  'role add hub',
  'role grant-permission hub --prefix readwrite /polylog/contract-',
  'role grant-permission hub --prefix readwrite /polylog/edge/',
  'user grant-role hub hub',
  'auth enable',
])
  await etcdctl(command);

const endpointsOf = (members = etcd.members) => members.map(({ port }) => ({ host: LOOPBACK, port }));
const CONFIG: EtcdConfig = {
  endpoints: endpointsOf(),
  tls: await filesOf('nobody'),
  login: { user: 'hub', password: 'hub-password' },
};
const RANGE = { start: '/polylog/edge/', end: '/polylog/edge0', limit: 10 };

function connect(config = CONFIG) {
  const client = connectEtcd(config, SYSTEM_CLOCK);
  onTestFinished(() => client.close());
  return client;
}

async function open(name = 'edge', config = CONFIG) {
  const store = await openClusterStore({
    etcd: connect(config),
    name,
    clock: SYSTEM_CLOCK,
    log: recordingLogger([]),
  });
  onTestFinished(() => store.close());
  return store;
}

describeClusterStore('etcd', (name) => open(`contract-${name}`));

test('a client certificate alone identifies the user, and etcdctl reads what the store writes', async () => {
  const store = await open('edge', { endpoints: CONFIG.endpoints, tls: await filesOf('hub') });
  await put(store, 'a', { ü: 1 });
  expect(`${await etcdctl('get /polylog/edge/a --print-value-only')}`).toBe('{"ü":1}\n');
});

test('a wrong password, a foreign prefix and an untrusted server are reported', async () => {
  const login = { user: 'hub', password: 'wrong' };
  await expect(open('edge', { ...CONFIG, login })).rejects.toThrow(
    /authentication failed.*Check the credentials/,
  );
  await expect(open('foreign')).rejects.toThrow(/\/polylog\/foreign\/.*permission denied/);
  await expect(connect({ ...CONFIG, tls: {} }).range(RANGE)).rejects.toThrow(/certificate/);
  expect(() => connect({ ...CONFIG, tls: { ca: `${directory.path}/missing` } })).toThrow('cluster.etcd.tls');
});

test('an invalidated token is renewed without failing the write', async () => {
  const client = connect();
  const { revision } = await client.range(RANGE);
  await etcdctl('user passwd hub --interactive=false', 'hub-password\n');
  const entry = { key: `${RANGE.start}b`, value: '1' };
  const result = await client.transact({ compare: [], put: [entry], delete: [], leaseId: undefined });
  expect(result).toEqual({ revision: revision + 1, failedKey: undefined });
});

test('filtered counts, watches, compaction and ended leases behave as the in-memory etcd assumes', async () => {
  const [store, client] = [await open(), connect()];
  const before = await put(store, 'a', 1);
  const revision = await put(store, 'b', 2);
  const entries = [{ key: `${RANGE.start}b`, value: '2', revision }];
  expect(await client.range({ ...RANGE, changedAfter: before })).toEqual({
    revision,
    entries,
    count: 2,
    hasMore: false,
  });
  expect(await new Promise((onEvents) => client.watch(RANGE, revision, { onEvents, onEnd() {} }))).toEqual(
    entries,
  );
  await etcdctl(`compact ${revision}`);
  await expect(client.range({ ...RANGE, atRevision: before })).rejects.toMatchObject({ code: 'compacted' });
  await new Promise<void>((onEnd) => client.watch(RANGE, before, { onEvents() {}, onEnd }));
  await expect(client.keepAlive('1')).rejects.toMatchObject({ code: 'lease-not-found' });
});

test.each(['pause', 'stop'] as const)(
  "a store keeps its watch and lease after a %s of its member, etcd's leader",
  async (fault) => {
    const leader = await etcd.leader();
    const config = { ...CONFIG, endpoints: endpointsOf([...new Set([leader, ...etcd.members])]) };
    const [writer, watcher] = [await open('edge', config), await open('edge', config)];
    const onLost = vi.fn();
    const lease = await writer.grantLease(5000, onLost);
    onTestFinished(() => etcd.recover());
    await leader.process[fault]();
    const changed = nextChange(watcher);
    await writer.settle({ lease, if: [{ key: fault, absent: true }], put: [{ key: fault, value: 1 }] });
    expect(await changed).toMatchObject([{ key: fault, value: 1 }]);
    expect(onLost).not.toHaveBeenCalled();
    await lease.revoke();
  },
);
