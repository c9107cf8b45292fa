import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Dispatcher } from '../../../../src/features/queues/dispatcher.ts';
import { TestClock } from '../../../helpers/clocks.ts';

const UNLIMITED = { take() {}, release() {}, refusal() {} };

test('a new partition starts if its first write fails and an unrelated flush stores it', async () => {
  const hub = { clock: new TestClock(), random: { below: () => 0 }, topics: { getById() {} } };
  const failures = [{ refused: 'disk-full', message: 'the disk is full' }];
  const dispatcher = new Dispatcher({
    context: { hub, shares: new Proxy({}, { get: () => UNLIMITED }) },
    storage: { write: async () => failures.shift() },
    name: 'g',
    stored: { definition: { exists: true, settings: {} }, progress: new Map(), givenUp: new Map() },
  });
  const { queue } = dispatcher;
  queue.start(new Map([[{ topicId: 'topic', partition: 0 }, 0]]), 'kept');
  const [partition] = queue.partitions.values();
  await nextTurn();
  expect(queue.hasStarted(partition)).toBe(false);

  expect(await queue.flush()).toBeUndefined();
  dispatcher.maintain();
  await nextTurn();
  expect(queue.hasStarted(partition)).toBe(true);
});
