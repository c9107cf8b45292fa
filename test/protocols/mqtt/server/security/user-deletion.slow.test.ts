// Deleting a user ends its sessions, wills and shared groups, on one node and in a cluster.
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Hub } from '../../../../../protocols/port/index.ts';
import { startCluster, type TestCluster } from '../../../../helpers/cluster.ts';
import { copyCrashImage } from '../../../../helpers/crash-image.ts';
import { temporaryDirectory } from '../../../../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { type SecureHub, startSecureHub, TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { userToml } from '../../../../src/security/users/fixture.ts';
import { willOn } from '../../roaming/roaming-fixture.ts';
import { passwordOf } from './credentials.ts';
import { credentials, disconnect, listener, persistent, receive } from './fixture.ts';

const SHARED = `${listener('mqtt', 'auth = ["plain"]')}${userToml('root', passwordOf('root'))}role = "admin"
[[access]]\nuser = "*"\nallow = ["read", "write"]\nmqtt = "#"\n[[topic]]\nname = "t"\npartitions = 1\n`;
const configWith = (...users: string[]) =>
  `topics.state_partitions = 1\n${SHARED}${users.map((name) => userToml(name, passwordOf(name))).join('')}`;
const create = (hub: Hub, name: string) =>
  hub.users.put(TEST_ACTOR, name, { password: passwordOf(name) }, 'create');
const as = (user: string, clientId: string) => ({ ...credentials(user), ...persistent(clientId) });

/**
 * Leaves two offline sessions with delayed wills, a queued message and a shared group's backlog, and the session `watcher`
 * that subscribes to the wills.
 */
async function leaveState(port: number, user: string): Promise<void> {
  const watcher = await connect(port, as('root', `${user}-watcher`));
  await subscribe(watcher, `t/${user}/will`, `t/${user}/end`);
  for (const clientId of [`${user}-1`, `${user}-2`]) {
    const client = await connect(port, { ...as(user, clientId), ...willOn(`t/${user}/will`, 300) });
    await subscribe(client, `t/${user}/own`, `$share/g/t/${user}/shared`);
    await disconnect(client, 0x04);
  }
  for (const topic of ['own', 'shared']) await publish(watcher, `t/${user}/${topic}`, { payload: 'old' });
  await disconnect(watcher);
}

/** The user must have been deleted and created again. */
async function expectNothingInherited(port: number, user: string): Promise<void> {
  const successor = await connect(port, as(user, `${user}-1`));
  expect(successor.connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
  await subscribe(successor, `$share/g/t/${user}/shared`);
  const stranger = await connect(port, as('root', `${user}-2`));
  expect(stranger.connack).toMatchObject({ reasonCode: 0, sessionPresent: false });
  for (const topic of ['shared', 'end']) await publish(stranger, `t/${user}/${topic}`, { payload: 'new' });
  expect(String((await successor.expect('publish')).payload)).toBe('new');
  expect(await receive(await connect(port, as('root', `${user}-watcher`)))).toEqual([`t/${user}/end`]);
  await disconnect(successor);
}

async function resumes(port: number, user: string): Promise<boolean> {
  return (await connect(port, as(user, `${user}-1`))).connack.sessionPresent;
}

const expired = (logged: readonly string[], user: string) =>
  logged.filter((line) => line.includes('mqtt-session-expired') && line.includes(`"${user}-`));

describe('on one node', () => {
  const directory = temporaryDirectory();
  let running: SecureHub;
  beforeAll(async () => {
    running = await startSecureHub(configWith('declared', 'crashed'), { directory: directory.path });
  });
  afterAll(() => running.stop().finally(directory.remove));

  /** Starts a hub from the files that a kill -9 would leave now. */
  async function startAfterCrash(config: string): Promise<SecureHub> {
    const copy = temporaryDirectory();
    copyCrashImage(join(directory.path, 'data'), join(copy.path, 'data'));
    const restarted = await startSecureHub(config, { directory: copy.path });
    onTestFinished(() => restarted.stop().finally(copy.remove));
    return restarted;
  }

  test('a run-time user, whose successor keeps its own sessions across a crash', async () => {
    const { hub, port, logged } = running;
    await create(hub, 'pump');
    await leaveState(port('mqtt'), 'pump');
    await hub.users.remove(TEST_ACTOR, 'pump');
    await vi.waitFor(() => expect(expired(logged, 'pump')).toHaveLength(2), 10_000);
    await create(hub, 'pump');
    await expectNothingInherited(port('mqtt'), 'pump');
    await hub.users.put(TEST_ACTOR, 'pump', { password: passwordOf('pump') }, 'update');
    expect(await resumes((await startAfterCrash(configWith())).port('mqtt'), 'pump')).toBe(true);
  });

  test('a declared user that is missing at the start after a crash, with a connected client', async () => {
    await leaveState(running.port('mqtt'), 'crashed');
    await connect(running.port('mqtt'), { ...credentials('crashed'), ...willOn('t/crashed/will') });
    const { port, reload } = await startAfterCrash(configWith());
    await reload(configWith('crashed'));
    await expectNothingInherited(port('mqtt'), 'crashed');
  });

  test('a declared user that one reload removes and the next restores', async () => {
    const { port, reload } = running;
    await leaveState(port('mqtt'), 'declared');
    await reload(configWith());
    await reload(configWith('declared'));
    await expectNothingInherited(port('mqtt'), 'declared');
  });
});

describe('in a cluster', () => {
  let cluster: TestCluster;
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 2, toml: `anonymous = true\n${SHARED}` });
  });
  afterAll(() => cluster.stop());
  const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;

  test('a user that another node deletes', async () => {
    await create(hubOf(1), 'pump');
    await leaveState(cluster.node(1).mqttPort, 'pump');
    await hubOf(2).users.remove(TEST_ACTOR, 'pump');
    const logged = () => cluster.nodes.flatMap((node) => node.logged);
    await vi.waitFor(() => expect(expired(logged(), 'pump')).toHaveLength(2), 10_000);
    await create(hubOf(2), 'pump');
    await expectNothingInherited(cluster.node(2).mqttPort, 'pump');
    expect(await resumes(cluster.node(1).mqttPort, 'pump')).toBe(true);
  });

  const declare = (nodeId: number, ...users: string[]) => {
    const declared = users.map((name) => userToml(name, passwordOf(name))).join('');
    const config = cluster.configOf(nodeId, { toml: `anonymous = true\n${SHARED}${declared}` });
    return cluster.node(nodeId).broker.reconfigure(config);
  };
  /** A reload waits until the previous one has been stored. */
  const declareOn = async (nodeIds: number[], ...users: string[]) => {
    for (let round = 0; round < 2; round++) await Promise.all(nodeIds.map((id) => declare(id, ...users)));
    await cluster.settled();
  };

  test('a declared user, but only when the last node removes it', async () => {
    await declareOn([1, 2], 'meter');
    await leaveState(cluster.node(2).mqttPort, 'meter');
    await declareOn([1]);
    expect(await resumes(cluster.node(2).mqttPort, 'meter')).toBe(true);
    await declareOn([2]);
    await declareOn([1, 2], 'meter');
    await expectNothingInherited(cluster.node(1).mqttPort, 'meter');
    expect(cluster.node(2).logged.filter((line) => /user-removed.*"meter"/.test(line))).toHaveLength(1);
  });

  test('a user that another node still declares, when its name is created again', async () => {
    await declareOn([1, 2], 'boiler');
    await declareOn([1]);
    expect(hubOf(1).users.generationOf('boiler')).toBe(0);
    await hubOf(1).users.put(TEST_ACTOR, 'boiler', { password: passwordOf('boiler') }, 'create');
    expect(hubOf(1).users.generationOf('boiler')).toBeGreaterThan(0);
  });

  test('a declared user that all nodes remove at the same time', async () => {
    await declareOn([1, 2], 'gauge');
    await declareOn([1, 2]);
    expect(hubOf(1).users.generationOf('gauge')).toBeGreaterThan(0);
  });
});
