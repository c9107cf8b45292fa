import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { startCluster } from '../../../../helpers/cluster.ts';
import { TEST_ACTOR } from '../../../../helpers/secure-hub.ts';
import { eventually } from '../../../../helpers/wait.ts';
import { accepted, ORIGIN, REJECTED } from '../fixture.ts';
import { DEVICE_KEYS } from './fixture.ts';

const cluster = await startCluster({
  toml: `auth = ["plain"]\n[security]\nlogin_backoff_max = "0s"\n${DEVICE_KEYS}`,
});
afterAll(() => cluster.stop());
const hubOf = (nodeId: number) => cluster.node(nodeId).broker.hub;
const loginsOf = (nodeId: number) => hubOf(nodeId).users.deviceLogins!;
const device = (name: string) => ({ name, password: loginsOf(1).generatePassword() });
const namesOf = (prefix: string, length: number) =>
  Array.from({ length }, (_, index) => `${prefix}-${index}`);

async function logIn(nodeId: number, { name, password }: { name: string; password: string }) {
  await hubOf(nodeId).cluster.sync();
  return hubOf(nodeId).authenticator.password(ORIGIN, name, Buffer.from(password));
}

test('adds devices, and completes their password changes, in batches', async () => {
  const transact = vi.spyOn(cluster.node(1).etcd, 'transact');
  onTestFinished(() => transact.mockRestore());
  const writes = () => transact.mock.calls.filter(([{ put }]) => put[0]?.key.includes('/user/')).length;
  const names = namesOf('pump', 300);
  await loginsOf(1).add(TEST_ACTOR, names.map(device));
  expect(writes()).toBe(5);
  const renewed = names.map(device);
  await loginsOf(2).changePasswords(TEST_ACTOR, renewed, {});
  const connections = await Promise.all(renewed.map((each) => logIn(1, each).then(accepted)));
  await eventually(() =>
    expect(
      loginsOf(1)
        .list()
        .filter(({ state }) => state === 'active'),
    ).toHaveLength(300),
  );
  expect(writes()).toBeLessThan(30);
  expect(connections.every((login) => login.isValid())).toBe(true);
});

test('gives a name to only one of two stations', async () => {
  const batches = [1, 2].map(() => namesOf('raced', 100).map(device));
  const outcomes = (
    await Promise.all(batches.map((batch, index) => loginsOf(index + 1).add(TEST_ACTOR, batch)))
  ).flat();
  const winners = batches.flat().filter((_, index) => outcomes[index] === 'changed');
  expect(winners).toHaveLength(100);
  expect(new Set(outcomes)).toEqual(new Set(['changed', 'other-password']));
  await Promise.all(winners.map((each) => logIn(3, each).then(accepted)));
});

test('a first use ends the old password on every node, even if etcd loses the first request', async () => {
  const [old, renewed] = [device('valve'), device('valve')];
  await loginsOf(1).add(TEST_ACTOR, [old]);
  await loginsOf(2).changePasswords(TEST_ACTOR, [renewed], {});
  const connection = accepted(await logIn(1, old));
  let requests = 0;
  cluster.node(3).etcd.faultOf = ({ put }) =>
    put[0]?.key.endsWith('/valve') && ++requests === 1 ? 'lost-request' : undefined;
  accepted(await logIn(3, renewed));
  expect(await logIn(3, old)).toEqual(REJECTED);
  await eventually(() => expect(connection.isValid()).toBe(false));
  expect(requests).toBe(2);
  expect(await logIn(2, old)).toEqual(REJECTED);
});

test('a readmission applies on every node, including the one that saw the newer password used', async () => {
  const [old, renewed] = [device('meter'), device('meter')];
  await loginsOf(1).add(TEST_ACTOR, [old]);
  await loginsOf(1).changePasswords(TEST_ACTOR, [renewed], {});
  accepted(await logIn(3, renewed));
  await eventually(async () => expect(await logIn(2, old)).toEqual(REJECTED));
  const readmission = [{ ...renewed, oldPassword: old.password }];
  expect(await loginsOf(2).readmit(TEST_ACTOR, readmission, {})).toEqual(['changed']);
  for (const nodeId of [1, 2, 3]) accepted(await logIn(nodeId, old));
  await loginsOf(1).remove(TEST_ACTOR, ['meter'], false);
  expect(await loginsOf(2).readmit(TEST_ACTOR, readmission, {})).toEqual(['removed']);
  expect(await loginsOf(2).readmit(TEST_ACTOR, readmission, { removedSinceMs: 0 })).toEqual(['changed']);
  for (const nodeId of [1, 2, 3]) accepted(await logIn(nodeId, old));
});

test('a removal applies to certificates on every node, including a stopped one', async () => {
  const names = namesOf('certified', 70);
  await loginsOf(1).add(
    TEST_ACTOR,
    names.map((name) => ({ name, password: undefined })),
  );
  const present = (nodeId: number) => hubOf(nodeId).authenticator.certificate(ORIGIN, 'certified-69');
  const connection = accepted(present(1));
  await cluster.node(3).stop();
  expect(await loginsOf(2).remove(TEST_ACTOR, names, false)).toEqual(names.map(() => 'changed'));
  await cluster.start(3);
  expect(connection.isValid()).toBe(false);
  expect([1, 2, 3].map(present)).toEqual([REJECTED, REJECTED, REJECTED]);
});
