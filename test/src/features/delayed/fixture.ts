// Writes delayed Kafka records, and reads what was delivered.

import { expect } from 'vitest';
import { anonymousPrincipal } from '../../../../protocols/access/principals.ts';
import type { DelayAdmission, Hub } from '../../../../protocols/port/index.ts';
import { writeDelayRecord } from '../../../../protocols/records/delay-topic.ts';
import { eventually } from '../../../helpers/wait.ts';

/** Stores records through the port, on the delay topic's leader. Returns their IDs. */
export async function delayRecords(
  hub: Hub,
  topic: string,
  dueMs: number,
  values: string[],
  principal = anonymousPrincipal('test', '127.0.0.1'),
): Promise<string[]> {
  expect(await hub.delays!.open()).toBeUndefined();
  const queue = hub.delays!.queue!;
  const common = { protocol: 'kafka', topic, dueMs, partition: 0, key: null, headers: [] } as const;
  const admission = queue.admit(values.map((value) => ({ ...common, principal, value: Buffer.from(value) })));
  expect(admission.refused).toBeUndefined();
  const { records } = admission as DelayAdmission;
  const writes = records.map((record) =>
    hub.publish(queue.partition, (writer) => writeDelayRecord(writer, hub.clock.now(), record, null)),
  );
  for (const write of writes) expect((await write).refused).toBeUndefined();
  return records.map(({ key }) => key.toString('hex', 1, 17));
}

export async function valuesOf(hub: Hub, topic: string): Promise<string[]> {
  const partition = hub.topics.partition(topic, 0)!;
  const values: string[] = [];
  const cursor = hub.cursor();
  for (let offset = 0; offset < partition.highWatermark;) {
    const range = await partition.read({ offset, maxBytes: 1 << 20, upTo: 'highWatermark' });
    if (range.refused !== undefined) throw new Error(range.message);
    for (cursor.reset(range); cursor.nextBatch();)
      while (cursor.nextRecord())
        values.push(cursor.bytes.toString('utf8', cursor.valueStart, cursor.valueEnd));
    offset = range.nextOffset;
  }
  return values;
}

export const untilSummary = (hub: Hub, expected: object): Promise<void> =>
  eventually(() => expect(hub.delays?.queue?.summary()).toMatchObject(expected));
