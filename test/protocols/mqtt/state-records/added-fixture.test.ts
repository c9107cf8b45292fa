import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { decodeApplied } from '../../../../protocols/mqtt/state-records/added-record.ts';
import { decodeSession, isUnused } from '../../../../protocols/mqtt/state-records/session-records.ts';
import { decodeSubscriptions } from '../../../../protocols/mqtt/state-records/subscription-record.ts';

it('reads the records of an added and a removed device', () => {
  const [session, subscriptions, added, removed, used] = readFileSync(
    new URL('../../../fixtures/added-device-1.txt', import.meta.url),
    'utf8',
  )
    .trim()
    .split('\n')
    .map((line) => Buffer.from(line.split(' ')[1]!, 'hex'));
  expect(isUnused(decodeSession(session!).session)).toBe(true);
  expect(decodeSession(used!).session.wasPrepared).toBe(true);
  expect(decodeSubscriptions(subscriptions!)).toMatchObject([
    { filter: 'commands/pump/#', qos: 1, isPrepared: true },
    { filter: 'commands/@all/#', qos: 1, isPrepared: true },
  ]);
  expect([added!, removed!].map(decodeApplied)).toEqual([7, 'removed']);
});

it('reads the count of waiting reconnections after the last subscription', () => {
  expect(decodeSubscriptions(Buffer.from('01020161c10000016201000003', 'hex'))).toMatchObject([
    { filter: 'a', isPrepared: true, waitCount: 3 },
    { filter: 'b', qos: 1 },
  ]);
});
