// Arrival stamps keep increasing across a restart, even if the clock's error is too small for the hub to detect.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { copyCrashImage } from '../helpers/crash-image.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';

const VALUE = Buffer.from('v');

/** Ends a new topic with a record and a transaction marker, and returns the record's stamp. */
async function stampIn({ broker: { hub } }: TestHub, name: string): Promise<number> {
  await hub.topics.create({ name, partitions: 1, replicationFactor: 1, config: {} });
  const partition = hub.topics.get(name)!.partitions[0]!;
  await hub.publish(partition, (writer) => {
    writer.startRecord(0, VALUE, -1, -1, 0);
    writer.endRecord(VALUE, 0, 1, null);
  });
  await partition.endTransaction({ producerId: 1, producerEpoch: 0, outcome: 'commit', coordinatorEpoch: 0 });
  const cursor = hub.cursor();
  cursor.reset(await partition.read({ offset: 0, maxBytes: 1, upTo: 'highWatermark' }));
  expect(cursor.nextBatch() && cursor.nextRecord()).toBe(true);
  return cursor.arrivalStamp;
}

it.each([
  ['stop', 50_000],
  ['crash', 50_000],
  ['crash', 10 * 365 * 86_400_000],
  ['stop without clock.json', 50_000],
])('issues higher stamps after a %s, with the clock set back by %i ms', async (end, errorMs) => {
  const [first, copy] = [0, 1].map(() => mkdtempSync(join(tmpdir(), 'polylog-arrival-')));
  onTestFinished(() => {
    for (const directory of [first, copy]) rmSync(directory, { recursive: true });
  });
  const before = await startHub(first);
  const stamp = await stampIn(before, 'before');
  if (end === 'crash') copyCrashImage(first, copy);
  await before.stop();
  if (end.includes('clock.json')) rmSync(join(first, 'data', 'clock.json'));
  const clock = { ...SYSTEM_CLOCK, now: () => Date.now() - errorMs };
  const after = await startHub(end === 'crash' ? copy : first, '', { clock });
  onTestFinished(() => after.stop());
  expect(await stampIn(after, 'after')).toBeGreaterThan(stamp);
});
