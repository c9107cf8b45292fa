import { expect, it } from 'vitest';
import { History, type Sent } from './oracle.ts';

const receiptsOf = (payloads: string) =>
  [...payloads].map((payload) => ({ topic: 't/1', payload, dup: false, atMs: 9 }));

function historyOf(first: Partial<Sent>): History {
  const history = new History();
  const fields = { topic: 't/1', qos: 1, retain: true } as const;
  history.sent.push(
    { ...fields, payload: 'a', sentAtMs: 1, acknowledgedAtMs: 2, ...first },
    { ...fields, payload: 'b', sentAtMs: 3, acknowledgedAtMs: 5, connection: 'one' },
  );
  return history;
}

it.each([
  ['ab', {}, ''],
  ['ba', {}, 'reversed'],
  ['ba', { acknowledgedAtMs: 4 }, ''],
  ['ba', { acknowledgedAtMs: 4, connection: 'one' }, 'reversed'],
  ['b', {}, 'missing'],
  ['b', { qos: 0 }, ''],
  ['aba', {}, 'repeated'],
  ['ab', { isAborted: true }, 'unexpected'],
] as const)('judges "%s" with %j as "%s"', (payloads, first, verdict) => {
  const violations = historyOf(first).violations(['+/1/#'], receiptsOf(payloads));
  expect(violations.map((text) => text.split(':')[0]).join()).toBe(verdict);
});

const PIPELINED = { acknowledgedAtMs: 4, connection: 'one' };

it.each([
  ['ba', {}, [8, 10], ''],
  ['ba', { topic: 'u/1' }, [0, 6], 'reversed'],
  ['ba', { ...PIPELINED, topic: 'u/1' }, [0, 6], ''],
  ['ba', { ...PIPELINED, topic: 'u/1' }, [5, 6], 'reversed'],
  ['ba', { ...PIPELINED, topic: 'u/1', acknowledgedAtMs: Number.POSITIVE_INFINITY }, [6, 7], 'reversed'],
  ['ba', PIPELINED, [0, 6], 'reversed'],
  ['b', PIPELINED, [0, 10], 'missing'],
  ['aba', PIPELINED, [0, 10], 'repeated'],
] as const)(
  'judges "%s" with %j and a stall during %j as "%s"',
  (payloads, first, [fromMs, toMs], verdict) => {
    const history = historyOf(first);
    history.stalls.push({ fromMs, toMs });
    const received = receiptsOf(payloads).map((receipt) => ({
      ...receipt,
      topic: history.sent.find(({ payload }) => payload === receipt.payload)!.topic,
    }));
    expect(
      history
        .violations(['+/1'], received)
        .map((text) => text.split(':')[0])
        .join(),
    ).toBe(verdict);
  },
);

it('accepts only the later message as the final value', () => {
  const history = historyOf({});
  expect(history.outdated(history.sent, receiptsOf('ab'))).toEqual(['outdated: a on t/1 instead of b']);
});
