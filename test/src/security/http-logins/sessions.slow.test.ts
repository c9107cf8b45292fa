// The sessions, wills and shared subscriptions of the login service's users, on one node and in a cluster.
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { Hub } from '../../../../protocols/port/index.ts';
import { startCluster } from '../../../helpers/cluster.ts';
import { copyCrashImage } from '../../../helpers/crash-image.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../../helpers/mqtt-operations.ts';
import { startSecureHub, TEST_ACTOR } from '../../../helpers/secure-hub.ts';
import { willOn } from '../../../protocols/mqtt/roaming/roaming-fixture.ts';
import { passwordOf } from '../../../protocols/mqtt/server/security/credentials.ts';
import {
  credentials,
  disconnect,
  listener,
  persistent,
  receive,
} from '../../../protocols/mqtt/server/security/fixture.ts';
import { userToml } from '../users/fixture.ts';
import { acl, type MockService, startMockService } from './mock-service.ts';

vi.setConfig({ testTimeout: 30_000, hookTimeout: 30_000 });

let service: MockService;
beforeAll(async () => {
  service = await startMockService();
});
afterAll(() => service.close());

const sharedToml = () =>
  `${listener('mqtt', 'auth = ["plain"]')}${userToml('root', passwordOf('root'))}role = "admin"
[[topic]]\nname = "t"\npartitions = 1\n${service.toml}`;
const singleToml = () => `topics.state_partitions = 1\n${sharedToml()}`;

/** Only the rules of the login allow anything. */
function device(user: string, clientId = user) {
  service.replies.set(user, acl(`allow all t/${user}/#`, 'deny all #'));
  return { ...credentials(user), ...persistent(clientId) };
}

interface Running {
  /** The same node twice, or two members. */
  readonly nodes: readonly { readonly hub: Hub; readonly port: number }[];
  stop(): Promise<unknown>;
}

async function startSingle(): Promise<Running> {
  const { hub, port, stop } = await startSecureHub(singleToml());
  return { nodes: Array(2).fill({ hub, port: port('mqtt') }), stop };
}

async function startMembers(): Promise<Running> {
  const cluster = await startCluster({ nodes: 2, toml: `anonymous = true\n${sharedToml()}` });
  await vi.waitUntil(() => cluster.nodes.every(({ broker }) => broker.hub.topics.get('t')), 10_000);
  await cluster.settled();
  const nodes = cluster.nodes.map(({ broker, mqttPort }) => ({ hub: broker.hub, port: mqttPort }));
  return { nodes, stop: () => cluster.stop() };
}

describe.each([
  ['on one node', startSingle],
  ['in a cluster', startMembers],
])('%s', (_name, start) => {
  let running: Running;
  beforeAll(async () => {
    running = await start();
  });
  afterAll(() => running.stop());
  const connectTo = (node: number, options: object) => connect(running.nodes[node]!.port, options);

  it('a session resumes with its queued and shared messages', async () => {
    const first = await connectTo(0, device('pump'));
    await subscribe(first, 't/pump/own', '$share/g/t/pump/shared');
    await disconnect(first);
    const root = await connectTo(0, credentials('root'));
    for (const topic of ['own', 'shared']) await publish(root, `t/pump/${topic}`);
    expect((await connectTo(1, device('thief', 'pump'))).connack.reasonCode).toBe(0x87);
    const second = await connectTo(1, device('pump'));
    expect((await receive(second, 2)).sort()).toEqual(['t/pump/own', 't/pump/shared']);
  });

  it('a will is published under the rules of its login', async () => {
    const root = await connectTo(0, credentials('root'));
    await subscribe(root, 't/valve/#');
    await disconnect(await connectTo(1, { ...device('valve'), ...willOn('t/valve/1') }), 0x04);
    const clean = { ...credentials('valve'), ...willOn('t/valve/2') };
    await disconnect(await connectTo(1, clean), 0x04);
    expect((await receive(root, 2)).sort()).toEqual(['t/valve/1', 't/valve/2']);
  });

  it('deleting a user ends its connections, sessions and cached logins', async () => {
    await disconnect(await connectTo(0, device('meter')));
    const connected = await connectTo(0, device('meter', 'meter-2'));
    expect(await running.nodes[1]!.hub.users.removeExternal(TEST_ACTOR, 'meter')).toBeUndefined();
    expect(await connected.expect('disconnect')).toMatchObject({ reasonCode: 0x87 });
    const requests = service.requestsOf('meter').length;
    const { connack } = await connectTo(0, device('meter'));
    expect(connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
    expect(service.requestsOf('meter')).toHaveLength(requests + 1);
  });

  it('a new local user does not inherit the session of that name', async () => {
    await disconnect(await connectTo(0, device('heir')));
    await running.nodes[1]!.hub.users.put(TEST_ACTOR, 'heir', { password: passwordOf('heir') }, 'create');
    await vi.waitUntil(() => running.nodes[0]!.hub.users.get('heir'), 10_000);
    const { connack } = await connectTo(0, device('heir'));
    expect(connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
  });
});

it('wills keep their rules across a crash', async () => {
  const [directory, copy] = [temporaryDirectory(), temporaryDirectory()];
  const crashed = await startSecureHub(singleToml(), { directory: directory.path });
  onTestFinished(() => crashed.stop().finally(directory.remove));
  const watching = { ...credentials('root'), ...persistent('watcher') };
  const watcher = await connect(crashed.port('mqtt'), watching);
  await subscribe(watcher, 't/boiler/#');
  await disconnect(watcher);
  await connect(crashed.port('mqtt'), { ...device('boiler'), ...willOn('t/boiler/1') });
  await connect(crashed.port('mqtt'), { ...credentials('boiler'), ...willOn('t/boiler/2') });
  copyCrashImage(join(directory.path, 'data'), join(copy.path, 'data'));
  const restarted = await startSecureHub(singleToml(), { directory: copy.path });
  onTestFinished(() => restarted.stop().finally(copy.remove));
  const wills = await receive(await connect(restarted.port('mqtt'), watching), 2);
  expect(wills.sort()).toEqual(['t/boiler/1', 't/boiler/2']);
});
