import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { limitFinder } from '../../../../../protocols/mqtt/fleet/silence/limits.ts';
import { nextRecord } from '../../../../../protocols/mqtt/fleet/silence/transitions.ts';
import { idOfKey } from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import {
  type SilenceRecord,
  SilenceRecords,
} from '../../../../../protocols/mqtt/sessions/state-records/silence-record.ts';

test('a name takes precedence, and then the longest prefix', () => {
  const limitOf = limitFinder([
    { pattern: 'truck-*', limitMs: 1 },
    { pattern: 'truck-1*', limitMs: 2 },
    { pattern: 'truck-1', limitMs: 3 },
    { pattern: 'truck-19*' },
  ]);
  const names = ['truck-', 'truck-2', 'truck-10', 'truck-1', 'truck-190', 'truck', 'Truck-1'];
  expect(names.map(limitOf)).toEqual([1, 1, 2, 3, undefined, undefined, undefined]);
});

test('bounds the waiting events, and keeps the last one correct', () => {
  let record: SilenceRecord | undefined;
  for (let step = 0; step < 50; step++) {
    const isSilent = step % 2 === 0;
    const seen = { limitMs: 10, isRemoved: false, isInLog: true, couldReport: true, stampMs: 0 };
    record = nextRecord(record, { ...seen, stamp: step + 1, ageMs: isSilent ? 10 : 0 }, step, true);
    expect(record!.events.length).toBeLessThanOrEqual(8);
    expect(record!.events.at(-1)!.end).toBe(isSilent ? undefined : 'reading');
  }
});

test('reads the stored uptime and silence', () => {
  const records = new SilenceRecords(() => ({ partitionOf: () => 0, write: async () => undefined }), 0);
  const lines = readFileSync(new URL('../../../../fixtures/silence-1.txt', import.meta.url), 'utf8');
  for (const line of lines.trim().split('\n')) {
    const [key, value] = line.split(' ').map((hex) => Buffer.from(hex, 'hex'));
    records.apply(0, idOfKey(key!), value!);
  }
  const silence = { sinceMs: 1_800_000_000_000, limitMs: 900_000 };
  expect(records.uptime).toEqual({ sinceMs: 1_799_000_000_000, checkedAtMs: 1_800_000_910_000 });
  expect([...records.devices]).toEqual([
    ['truck-7', { stamp: 3_686_400_000_000_000, silence, events: [{ ...silence, atMs: 1_800_000_910_000 }] }],
  ]);
});
