import { expect, it } from 'vitest';
import { verdictOf } from '../../../../../protocols/mqtt/delivery/backlog/rule.ts';

const ORDINARY = {
  qos: 1,
  granted: 1,
  qosMin: 0,
  remainingMs: 1,
  isOwn: false,
  noLocalOverride: undefined,
  mayRead: true,
  wasOffline: false,
  isTooOld: false,
  isDisplaced: false,
};

it.each([
  [{ wasOffline: true }, 'send'],
  [{ isOwn: true }, 'send'],
  [{ noLocalOverride: null }, 'send'],
  [{ isOwn: true, noLocalOverride: null, isDisplaced: true }, 'own'],
  [{ isOwn: true, noLocalOverride: { qos: 0 }, wasOffline: true }, 'offline'],
  [{ mayRead: false, remainingMs: 0 }, 'not-authorized'],
  [{ remainingMs: 0, isDisplaced: true }, 'expired'],
  [{ qos: 0, wasOffline: true, isTooOld: true }, 'offline'],
  [{ granted: 0, wasOffline: true }, 'offline'],
  [{ qos: 0, qosMin: 1, wasOffline: true }, 'send'],
  [{ isDisplaced: true }, 'queue-limit'],
  [{ qos: 0, isDisplaced: true }, 'send'],
  [{ qos: 0, isTooOld: true }, 'queue-limit'],
])('%j has the verdict %s', (changes, verdict) => {
  const facts = { ...ORDINARY, ...changes };
  const delivery = { qos: facts.granted, noLocalOverride: facts.noLocalOverride };
  const message = { ...facts, isFrom: () => facts.isOwn };
  expect(verdictOf(facts as never, delivery as never, message as never, facts.mayRead, facts)).toBe(verdict);
});
