import { describe, expect, it, vi } from 'vitest';
import {
  encodeRetained,
  ownerRecord,
} from '../../../../../protocols/mqtt/delivery/retained/retained-record.ts';
import { RetainedTable } from '../../../../../protocols/mqtt/delivery/retained/retained-table.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';

const topic = 'valve/1';

/** Each change comes from another partition. */
function changeAt(stamp: number, isClear = false) {
  const value = encodeRetained({
    qos: 1,
    expiryAt: -1,
    timestampMs: 0,
    source: { topicId: 'valve', partition: stamp % 100 },
    sourceOffset: 0,
    clientId: undefined,
    properties: Buffer.alloc(0),
    payload: Buffer.from('state'),
  });
  return { topic, stamp, value: isClear ? null : value, owner: `user-${stamp}` };
}

type Write = (table: RetainedTable, change: ReturnType<typeof changeAt>) => Promise<unknown>;
const WRITES: Record<string, Write> = {
  local: (table, change) => table.write([change]),
  forwarded: (table, { value, owner, stamp }) =>
    table.writeAsLeader(0, [
      { ...ownerRecord(topic, owner), stamp },
      { key: Buffer.from(topic), value, stamp },
    ]),
};

describe.each(Object.entries(WRITES))('a %s change', (_, write) => {
  describe.each(['being written', 'stored', 'loaded again'])('after one that is %s', (state) => {
    it.each([
      ['is skipped if it arrived earlier', changeAt(2), changeAt(1), 2],
      ['does not undo a later clear', changeAt(2, true), changeAt(1), undefined],
      ['does not clear a later message', changeAt(2), changeAt(1, true), 2],
      ['is applied if it arrived later', changeAt(2, true), changeAt(3), 3],
      ['is applied if it has no stamp', changeAt(2), changeAt(0), 0],
    ])('%s', async (_title, first, second, stamp) => {
      const hub = new FakeHub();
      let table = await RetainedTable.open(hub, 1024);
      const written = write(table, first);
      if (state !== 'being written') await written;
      if (state === 'loaded again') table = await RetainedTable.open(hub, 1024);
      await Promise.all([written, write(table, second)]);
      expect(table.index.find(topic)?.entry).toEqual(
        stamp === undefined ? undefined : expect.objectContaining({ stamp, owner: `user-${stamp}` }),
      );
    });
  });
});

it.each([
  ['another user', [{ owner: 'bob' }, { owner: 'ann' }], 'ann'],
  ['a clear', [{ owner: undefined, value: null }, { owner: 'ann' }], 'ann'],
  ['a user', [{ owner: 'bob' }, { owner: undefined }], undefined],
])('charges a message to its own user after a change by %s in the same write', async (_, fields, owner) => {
  const table = await RetainedTable.open(new FakeHub(), 1024);
  if (owner !== undefined) await table.write([{ ...changeAt(1), owner }]);
  await table.write(fields.map((each, index) => ({ ...changeAt(2 + index), ...each })));
  expect(table.index.find(topic)?.entry).toMatchObject({ stamp: 3, owner });
});

it('applies every change of a write that the leader forwards to itself', async () => {
  const table = await RetainedTable.open(new FakeHub(), 1024);
  await table.write([changeAt(1)]);
  const replacements = vi.spyOn(table.index, 'replace');
  await table.write([changeAt(2), changeAt(3)], (partition, records) =>
    Promise.resolve().then(() => table.writeAsLeader(partition, records)),
  );
  expect(replacements.mock.calls.map(([, { stamp }]) => stamp)).toEqual([2, 3]);
});

it('moves the arrival clock past a stored stamp from the future', async () => {
  const hub = new FakeHub();
  const stamp = 2 ** 52;
  await (await RetainedTable.open(hub, 1024)).write([changeAt(stamp)]);
  expect(hub.arrivals.latest).toBeGreaterThanOrEqual(stamp);
});
