// A table scan must terminate even if the log changes during it.
import { expect, it } from 'vitest';
import { encodeRetained } from '../../../../../protocols/mqtt/delivery/retained/retained-record.ts';
import {
  RETAINED_TABLE,
  RetainedTable,
} from '../../../../../protocols/mqtt/delivery/retained/retained-table.ts';
import { TableScan } from '../../../../../protocols/mqtt/delivery/retained/table-scan.ts';
import type { StateTableOptions } from '../../../../../protocols/port/index.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';

const TOPICS = Array.from({ length: 200 }, (_, number) => `t/${number}`);

function retainedValue(payload: string): Buffer {
  return encodeRetained({
    qos: 1,
    expiryAt: -1,
    timestampMs: 0,
    source: { topicId: 'id', partition: 0 },
    sourceOffset: 0,
    clientId: Buffer.alloc(0),
    properties: Buffer.alloc(0),
    payload: Buffer.from(payload),
  });
}

async function openFilled() {
  const hub = new FakeHub();
  let options: StateTableOptions | undefined;
  const open = hub.stateTable.bind(hub);
  hub.stateTable = (tableOptions) => {
    options = tableOptions;
    return open(tableOptions);
  };
  const table = await RetainedTable.open(hub, 0);
  await table.write(TOPICS.map((topic) => ({ topic, value: retainedValue('x') })));
  const setState = (partition: number, state: 'gone' | 'loading') => options?.onState?.(partition, state);
  return { table, log: hub.stateLog(RETAINED_TABLE), setState };
}

/** Returns the scanned topics. Fails if the scan takes more batches than there are messages. */
async function readAll(table: RetainedTable, scan: TableScan): Promise<string[]> {
  const found: string[] = [];
  for (let left = TOPICS.length; left > 0 && !scan.ended; left--) {
    for (const { topic } of await table.scanNext(scan, (state) => state))
      found.push(table.index.nameOf(topic));
  }
  expect(scan.ended).toBe(true);
  return found.sort();
}

it('finds every topic once', async () => {
  const { table } = await openFilled();
  expect(await readAll(table, table.scan())).toEqual(TOPICS.toSorted());
});

it.each([
  ['+/7', ['t/7']],
  ['t/7/#', ['t/7']],
  ['größe/+/ü', ['größe//ü', 'größe/é/ü']],
  ['t/+/+', []],
])('looks up only the topics that match %s', async (filter, matching) => {
  const { table } = await openFilled();
  await table.write(
    ['größe//ü', 'größe/é/ü', 'größe/é/ö'].map((topic) => ({ topic, value: retainedValue('x') })),
  );
  const names: string[] = [];
  for (const scan = table.scan(); !scan.ended;) {
    await table.scanNext(
      scan,
      (state, name) => {
        names.push(name);
        return state;
      },
      filter,
    );
  }
  expect(names.sort()).toEqual(matching);
});

it('skips a partition that was truncated', async () => {
  const { table, log } = await openFilled();
  const scan = table.scan();
  await table.scanNext(scan, (state) => state);
  log.partitions[0]!.length = 2;
  expect(await readAll(table, scan)).not.toEqual([]);
});

it('ignores records of unloaded partitions', async () => {
  const { table, setState } = await openFilled();
  const before = table.logRatio;
  for (let partition = 0; partition < 4; partition++) setState(partition, 'gone');
  expect(table.scan().ended).toBe(true);
  await table.write(TOPICS.map((topic) => ({ topic, value: retainedValue('x') })));
  expect(table.logRatio).toBeCloseTo(before);
});

it('moves to the next partition if a read makes no progress', () => {
  const scan = new TableScan([5, 0, 3]);
  scan.moveTo(2);
  scan.moveTo(2);
  expect(scan).toMatchObject({ partition: 2, offset: 0 });
  scan.moveTo(0);
  expect(scan.ended).toBe(true);
});
