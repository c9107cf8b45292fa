// Messages that the index holds in memory until they are written back to the table.
import { expect, it } from 'vitest';
import { checkpointRecord } from '../../../../../protocols/mqtt/delivery/retained/indexing.ts';
import { encodeRetained } from '../../../../../protocols/mqtt/delivery/retained/retained-record.ts';
import {
  RETAINED_TABLE,
  RetainedTable,
  type RetainedUpdate,
} from '../../../../../protocols/mqtt/delivery/retained/retained-table.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';

const FULL = { refused: 'disk-full', message: 'no room' } as const;

/** A table whose topic `a` has the stored payload "stored" and the unwritten payload "unwritten". */
async function createFixture() {
  const hub = new FakeHub();
  const table = await RetainedTable.open(hub, 0);
  const log = hub.stateLog(RETAINED_TABLE);
  let nextOffset = 0;
  const update = (payload: string, changed: Partial<RetainedUpdate> = {}): RetainedUpdate => {
    const fields = {
      topic: 'a',
      source: table.internSource('id', 0),
      sourceOffset: nextOffset++,
      timestampMs: 1,
      expiresAtMs: Number.POSITIVE_INFINITY,
      ...changed,
    };
    const value = encodeRetained({
      ...fields,
      qos: 1,
      expiryAt: -1,
      clientId: undefined,
      properties: Buffer.alloc(0),
      payload: Buffer.from(payload),
    });
    return { ...fields, value };
  };
  const served = async (from = table) => {
    const topic = from.index.find('a');
    const stored = topic && (await from.read(topic));
    return stored?.message.bytes.toString('utf8', stored.message.payloadStart);
  };
  /** Holds writes until the returned function is called. */
  const holdWrites = () => {
    let release!: () => void;
    log.barrier = new Promise((resolve) => {
      release = resolve;
    });
    return release;
  };
  await table.write([update('stored')]);
  expect(table.replaceInMemory(update('unwritten'))).toBe(true);
  return {
    table,
    log,
    update,
    served,
    holdWrites,
    stored: async () => served(await RetainedTable.open(hub, 0)),
  };
}

it('writes only the latest message, once, and keeps its version', async () => {
  const { table, log, update, stored } = await createFixture();
  table.replaceInMemory(update('latest'));
  const { version } = table.index.find('a')!;
  await Promise.all([table.writeBack(), table.writeBack()]);
  expect(log.partitions.flat()).toHaveLength(2);
  expect(await stored()).toBe('latest');
  expect(table.index.find('a')!.version).toBe(version);
});

it('keeps a copy of a small unwritten message, with its non-ASCII bytes intact', async () => {
  const { table, update, served, stored } = await createFixture();
  const payload = String.fromCodePoint(...Array.from({ length: 256 }, (_, code) => code), 0x1f321);
  const change = update(payload, { sourceOffset: 0xff_80_00 });
  expect(table.replaceInMemory(change)).toBe(true);
  // The pooled buffer must not be referenced, or it would keep its slab alive.
  change.value.fill(0);
  expect(await served()).toBe(payload);
  await table.writeBack();
  expect(await stored()).toBe(payload);
});

it('shares a large unwritten message among its readers, and holds no more memory than its size', async () => {
  const { table, update } = await createFixture();
  const change = update('x'.repeat(2000));
  expect(table.replaceInMemory(change)).toBe(true);
  const { bytes } = (await table.read(table.index.find('a')!))!.message;
  expect(bytes).toBe(change.value);
  expect(bytes.buffer.byteLength).toBe(bytes.length);
});

it('keeps a message that arrives during a write-back for the next one', async () => {
  const { table, update, served, stored, holdWrites } = await createFixture();
  const release = holdWrites();
  const writeBack = table.writeBack();
  expect(table.replaceInMemory(update('later'))).toBe(true);
  release();
  await writeBack;
  expect([await served(), await stored()]).toEqual(['later', 'unwritten']);
  await table.writeBack();
  expect(await stored()).toBe('later');
});

it('does not undo a deletion that is in flight', async () => {
  const { table, update, served, stored, holdWrites } = await createFixture();
  const release = holdWrites();
  void table.write([{ topic: 'a', value: null }]);
  expect(table.replaceInMemory(update('later'))).toBe(false);
  const writeBack = table.writeBack();
  release();
  expect(await writeBack).toBeUndefined();
  expect([await served(), await stored()]).toEqual([undefined, undefined]);
});

it('fails if the write that superseded a message fails, and holds no further messages until it succeeds', async () => {
  const { table, log, update, stored } = await createFixture();
  log.rejection = FULL;
  void table.write([{ topic: 'a', value: null }]);
  expect(await table.writeBack()).toBeDefined();
  expect(table.replaceInMemory(update('later'))).toBe(false);
  log.rejection = undefined;
  expect(await table.writeBack()).toBeUndefined();
  expect(await stored()).toBe('unwritten');
  expect(table.replaceInMemory(update('later'))).toBe(true);
});

it('does not hold a message that recovery could order wrongly or refuse', async () => {
  const { table, update } = await createFixture();
  for (const changed of [
    { topic: 'new' },
    { source: table.internSource('id', 1) },
    { sourceOffset: 0 },
    { owner: 'alice' },
  ])
    expect(table.replaceInMemory(update('x', changed))).toBe(false);
});

it('bounds the memory of unwritten messages', async () => {
  const { table, update } = await createFixture();
  expect(table.replaceInMemory(update('x'.repeat(9 << 20)))).toBe(false);
  expect(table.replaceInMemory(update('x'.repeat(5 << 20)))).toBe(true);
  expect(table.isWriteBackDue).toBe(true);
  await table.writeBack();
  expect(table.isWriteBackDue).toBe(false);
});

it.each([
  ['the message at its end offset', 2, 1],
  ['no older message in place of one that was not kept', 3, undefined],
])('a snapshot that opens behind the index has %s', async (_, endOffset, sourceOffset) => {
  const { table, update } = await createFixture();
  const { version } = table.index;
  const earlier = table.snapshots.open();
  for (const payload of ['not kept', 'latest']) table.replaceInMemory(update(payload));
  const late = table.snapshots.open({ version, endOffsets: { get: () => endOffset }, indexed: undefined });
  const topic = table.index.find('a')!;
  expect(late.stateOf(topic)?.entry?.sourceOffset).toBe(sourceOffset);
  expect(earlier.stateOf(topic)?.entry?.sourceOffset).toBe(1);
});

it('a scan returns the message of its snapshot, although that was never written', async () => {
  const { table, update } = await createFixture();
  const snapshot = table.snapshots.open();
  table.replaceInMemory(update('later'));
  await table.writeBack();
  const payloads = [];
  for (const scan = table.scan(); !scan.ended;) {
    for (const { stored } of await table.scanNext(scan, snapshot.stateOf))
      payloads.push(stored!.message.bytes.toString('utf8', stored!.message.payloadStart));
  }
  expect(payloads).toEqual(['unwritten']);
});

it('forgets the checkpoint of a deleted topic', async () => {
  const hub = new FakeHub();
  const table = await RetainedTable.open(hub, 0);
  await hub.topics.ensure('plant');
  const source = table.internSource(hub.topics.get('plant')!.topicId, 0);
  await table.writeInternal([checkpointRecord(source, 5)]);
  expect(table.positions.size).toBe(1);
  await hub.topics.delete('plant');
  await table.writeInternal([checkpointRecord(source, null)]);
  expect(table.positions.size).toBe(0);
});
