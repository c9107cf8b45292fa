import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { PacketIdSet } from '../../../../../protocols/mqtt/sessions/state-records/packet-id-set.ts';
import { RecordUnreadable } from '../../../../../protocols/mqtt/sessions/state-records/record-bytes.ts';
import {
  decodeReceived,
  encodeReceived,
} from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';

const FIXTURE = readFileSync(new URL('../../../../fixtures/received-3.bin', import.meta.url));
const topicId = '00000000-0000-4000-8000-000000000000';
const UNLISTED = [1, 8, 1025, 65_535];
const LISTED = {
  completeUpTo: [],
  publishes: [{ packetId: 5, topicId, partition: 2, offset: 9 }],
  scan: { firstNumber: 100, starts: [{ topicId, partition: 2, offset: 10 }] },
};

it('reads and writes inbound QoS 2 state with a bitmap', () => {
  const publishes = [...UNLISTED.map((packetId) => ({ packetId })), ...LISTED.publishes];
  expect(decodeReceived(FIXTURE)).toMatchObject({ ...LISTED, publishes });
  const packetIds = new PacketIdSet();
  for (const packetId of UNLISTED) packetIds.add(packetId);
  expect(encodeReceived({ ...LISTED, bitmap: packetIds.toBitmap() })).toEqual(FIXTURE);
});

it('refuses a truncated record, and a bitmap of another size', () => {
  for (const end of [1, 2, 4000, -1])
    expect(() => decodeReceived(FIXTURE.subarray(0, end))).toThrow(RecordUnreadable);
  expect(() => decodeReceived(encodeReceived({ ...LISTED, bitmap: new Uint8Array(8193) }))).toThrow(
    RecordUnreadable,
  );
});
