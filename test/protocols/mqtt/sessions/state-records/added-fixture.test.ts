import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { DeviceRecord } from '../../../../../protocols/mqtt/fleet/devices/device-record.ts';
import {
  decodeApplied,
  encodeApplied,
} from '../../../../../protocols/mqtt/sessions/state-records/added-record.ts';
import {
  decodeDelivery,
  hasHeldCommands,
} from '../../../../../protocols/mqtt/sessions/state-records/delivery-record.ts';
import {
  decodeDeviceState,
  encodeDeviceState,
} from '../../../../../protocols/mqtt/sessions/state-records/device-state.ts';
import {
  decodeHeld,
  encodeHeld,
  encodeOwed,
} from '../../../../../protocols/mqtt/sessions/state-records/held-record.ts';
import {
  decodeSession,
  encodeSession,
  hasUsedName,
  isQueue,
  isUnused,
} from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import {
  decodeSubscriptions,
  OWED_CHUNK,
} from '../../../../../protocols/mqtt/sessions/state-records/subscription-record.ts';

function recordsOf(fixture: string): Buffer[] {
  return readFileSync(new URL(`../../../../fixtures/${fixture}`, import.meta.url), 'utf8')
    .trim()
    .split('\n')
    .map((line) => Buffer.from(line.split(' ')[1]!, 'hex'));
}

it('reads the records of an added and a removed device', () => {
  const [session, subscriptions, added, removed, used] = recordsOf('added-device-1.txt');
  expect(isUnused(decodeSession(session!).session)).toBe(true);
  expect(decodeSession(used!).session.wasPrepared).toBe(true);
  expect(decodeSubscriptions(subscriptions!)).toMatchObject([
    { filter: 'commands/pump/#', qos: 1, isPrepared: true },
    { filter: 'commands/@all/#', qos: 1, isPrepared: true },
  ]);
  expect([added!, removed!].map(decodeApplied)).toEqual([{ change: 7 }, { change: 'removed' }]);
});

it('reads and writes the start of a deferred queue', () => {
  const [added] = recordsOf('added-device-2.txt');
  const record = decodeApplied(added!);
  expect(record).toEqual({
    change: 7,
    deferredStart: [{ topicId: '00000000-0000-4000-8000-000000000001', partition: 1, offset: 300 }],
  });
  expect(encodeApplied(record)).toEqual(added);
});

it('reads the count of waiting reconnections after the last subscription', () => {
  expect(decodeSubscriptions(Buffer.from('01020161c10000016201000003', 'hex'))).toMatchObject([
    { filter: 'a', isPrepared: true, waitCount: 3 },
    { filter: 'b', qos: 1 },
  ]);
});

it('reads the queue of a clean device, whose held commands are no subscriptions', () => {
  const [session, held, delivery] = recordsOf('device-queue-1.txt');
  const queue = decodeSession(session!).session;
  expect([isQueue(queue), isUnused(queue)]).toEqual([true, false]);
  expect(decodeHeld(held!).held).toMatchObject([
    { partition: 1, offset: 300, wasSent: true, isUnrepeatable: false, sends: 4, waits: 0 },
    { partition: 2, offset: 7, wasSent: false, isUnrepeatable: true, sends: 0, waits: 2 },
  ]);
  expect(decodeSubscriptions(held!)).toEqual([]);
  expect(hasHeldCommands(delivery!)).toBe(true);
  expect(decodeDelivery(delivery!).inFlight).toMatchObject([
    { awaited: 'puback', commandSends: 5, wantsReceipt: true },
  ]);
});

it('reads and writes the session of a device that has only had empty client IDs', () => {
  const [named, nameless] = ['device-queue-1.txt', 'device-queue-4.txt'].map((name) => recordsOf(name)[0]!);
  const { session } = decodeSession(nameless!);
  expect(session).toEqual({ ...decodeSession(named!).session, hasOnlyStandIns: true });
  expect([hasUsedName(session), hasUsedName(decodeSession(named!).session)]).toEqual([false, true]);
  expect(encodeSession(session)).toEqual(nameless);
});

it('reads and writes the stamp of an interrupted connection', () => {
  const [plain, stamped] = ['device-queue-4.txt', 'interrupted-session-1.txt'].map(
    (name) => recordsOf(name)[0]!,
  );
  const { session } = decodeSession(stamped!);
  expect(session).toEqual({ ...decodeSession(plain!).session, interruptedStamp: 3_665_920_000_000_007 });
  expect(encodeSession(session)).toEqual(stamped);
});

it('reads the notes after the held commands', () => {
  const [held] = recordsOf('device-queue-2.txt');
  const record = decodeHeld(held!);
  expect(record).toMatchObject({
    held: [{ partition: 1, offset: 300, waits: 1 }],
    notes: {
      owedTopics: ['commands/pump'],
      declinedFilters: ['commands/@all/#'],
      oversized: { bytes: 1024, ends: [{ partition: 1, offset: 309 }] },
    },
  });
  // Only the ignored flag differs.
  const encoded = encodeHeld(record);
  expect([encoded.length, [...held!].map((byte, at) => byte ^ encoded[at]).filter(Boolean)]).toEqual([
    held!.length,
    [4],
  ]);
  expect(decodeSubscriptions(held!)).toEqual([]);
});

it('reads the claims and the further chunks of owed topics, which are no subscriptions', () => {
  const [held, owed] = recordsOf('device-queue-3.txt');
  const record = decodeHeld(held!, new Map([[OWED_CHUNK + 1, owed]]));
  expect(record.notes).toMatchObject({
    owedTopics: ['commands/pump/a'],
    moreOwedTopics: [[], ['commands/pump/b']],
    exemptions: [{ topic: 'commands/pump/c', lastStamp: 2 ** 52 }],
    claims: [{ filter: 'commands/pump/#', ends: [{ partition: 1, offset: 309 }] }],
  });
  expect([encodeHeld(record), encodeOwed(['commands/pump/b'])]).toEqual([held, owed]);
  expect([held!, owed!].flatMap(decodeSubscriptions)).toEqual([]);
});

it("reads and writes a device's earlier connections, refusals and reconnects", () => {
  const [flapping, refused] = recordsOf('device-state-2.txt').map((value) => {
    const record = new DeviceRecord(0);
    record.restore(decodeDeviceState(value));
    expect(encodeDeviceState(record.state)).toEqual(value);
    return record;
  });
  expect(flapping.connections.map(({ address }) => address)).toEqual(['192.0.2.2', '192.0.2.1']);
  expect(flapping.reconnects(1_800_000_005_000)).toBe(1);
  expect(refused).toMatchObject({ connections: [], refusals: [{ reason: 'Invalid credentials' }] });
});

it("reads and writes a device's last message, denials and another user's refusal", () => {
  const [value] = recordsOf('device-state-3.txt');
  const record = new DeviceRecord(0);
  record.restore(decodeDeviceState(value));
  expect(encodeDeviceState(record.state)).toEqual(value);
  expect(record.state.lastMessageMs).toBe(1_800_000_001_000);
  expect(record.lastRefusal).toMatchObject({ isOtherUser: true });
  expect(record.denials).toMatchObject({
    principal: { name: 'pump-7', clientId: 'pump-7' },
    requests: [{ operation: 'write', name: 'reading/pump-7', count: 3 }],
  });
});
