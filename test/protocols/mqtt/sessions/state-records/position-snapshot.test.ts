import { randomUUID } from 'node:crypto';
import { expect, it } from 'vitest';
import { PositionSnapshots } from '../../../../../protocols/mqtt/sessions/state-records/position-snapshot.ts';
import type { LogSource } from '../../../../../protocols/mqtt/sessions/subscriptions/log-source.ts';

it('notices that a dispatcher has passed a snapshot taken in the middle of its range', () => {
  const dispatcher = { partition: { topicId: randomUUID(), partition: 0 }, position: 1 };
  const source = dispatcher as unknown as LogSource;
  const snapshots = new PositionSnapshots(new Map([[0, source]]), randomUUID);
  snapshots.noteMoved(source);
  const { snapshot } = snapshots.current(0);
  expect([...snapshots.moved]).toEqual([]);
  dispatcher.position = 5;
  expect(snapshots.current(0).snapshot).toBe(snapshot);
  expect([...snapshots.moved]).toEqual([source]);
});
