// The clean stop of a cluster node that has many clients.
import { expect, it, onTestFinished, vi } from 'vitest';
import { Connection } from '../../../../protocols/mqtt/connection.ts';
import { nextTurn } from '../../../../storage/base/event-loop.ts';
import { PERSISTENT } from '../sessions/persistence/sessions-fixture.ts';
import { RoamingCluster, willOn } from './roaming-fixture.ts';

it('disconnects a fleet over several turns, and every will is published', async () => {
  const nodes = await RoamingCluster.start();
  onTestFinished(() => nodes.cluster.stop());
  const watcher = await nodes.watch(2, 't/status');
  const fields = { ...PERSISTENT, ...willOn('t/status') };
  const devices = await Promise.all(
    Array.from({ length: 40 }, (_, id) => nodes.connect(1, `d${id}`, fields)),
  );
  const { drain } = Connection.prototype;
  let firstTurnCount: Promise<number> | undefined;
  const drained = vi.spyOn(Connection.prototype, 'drain');
  onTestFinished(() => drained.mockRestore());
  drained.mockImplementation(function (this: Connection) {
    firstTurnCount ??= nextTurn().then(() => drained.mock.calls.length);
    drain.call(this);
  });
  await nodes.cluster.node(1).broker.stop();
  expect(await firstTurnCount).toBeLessThan(devices.length);
  for (const device of devices) {
    expect(await device.expect('disconnect')).toMatchObject({ reasonCode: 0x8b });
    expect(await watcher.next()).toBe('will');
  }
}, 60_000);
