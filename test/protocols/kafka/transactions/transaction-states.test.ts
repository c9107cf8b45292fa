// Transaction state transitions, epochs and encoding.

import { describe, expect, test } from 'vitest';
import { ERROR_CODES } from '../../../../protocols/kafka/error-codes.ts';
import {
  decideEndTxn,
  nextIdentity,
  toCompletedState,
} from '../../../../protocols/kafka/transactions/end.ts';
import {
  decideInitProducerId,
  prepareFencingAbort,
} from '../../../../protocols/kafka/transactions/initialize.ts';
import {
  decodeKey,
  decodeValue,
  encodeTransaction,
} from '../../../../protocols/kafka/transactions/state-records.ts';
import {
  assertValidTransition,
  type ClientVersion,
  checkProducer,
  type Outcome,
  type Transaction,
  type TransactionState,
  VALID_PREVIOUS_STATES,
  withPartitions,
} from '../../../../protocols/kafka/transactions/transaction.ts';

const FRESH = 77;
const position = { topic: 't', partition: 3 };

function begun(changes: Partial<Transaction> = {}): Transaction {
  const request = { transactionalId: 'x', timeoutMs: 1000, expected: undefined };
  const decision = decideInitProducerId(undefined, request, 5, 10);
  if (decision.kind !== 'next') throw new Error(decision.kind);
  return { ...decision.next, ...changes };
}

function initialized(current: Transaction, producerId = -1, producerEpoch = -1, freshId?: number) {
  const expected = producerId < 0 ? undefined : { producerId, producerEpoch };
  return decideInitProducerId(current, { transactionalId: 'x', timeoutMs: 1000, expected }, freshId, 20);
}

function ended(
  current: Transaction,
  outcome: Outcome,
  clientVersion: ClientVersion,
  epoch = current.producerEpoch,
) {
  const { producerId } = current;
  return decideEndTxn(current, { producerId, producerEpoch: epoch, outcome, clientVersion }, FRESH, 30);
}

const nextOf = (decision: { readonly kind: string; readonly next?: Transaction }): Transaction => {
  if (decision.next === undefined) throw new Error(decision.kind);
  return decision.next;
};

describe('states', () => {
  const states = Object.keys(VALID_PREVIOUS_STATES) as TransactionState[];

  test.each(states)('%s follows its legal predecessors and nothing else', (state) => {
    const after = begun({ state });
    for (const before of [undefined, ...states]) {
      const enter = () =>
        assertValidTransition(before === undefined ? undefined : begun({ state: before }), after);
      if (VALID_PREVIOUS_STATES[state].includes(before)) expect(enter).not.toThrow();
      else expect(enter).toThrow(/→/);
    }
  });

  test.each(states)('every request in state %s yields a valid state or an error', (state) => {
    const current = begun({ state, partitions: new Map([['t', new Set([1])]]) });
    const decisions = [
      initialized(current, -1, -1, FRESH),
      initialized(current, 5, 0, FRESH),
      ...(['commit', 'abort'] as const).flatMap((outcome) =>
        ([0, 2] as const).flatMap((version) => [
          ended(current, outcome, version),
          ended(current, outcome, version, -1),
        ]),
      ),
    ];
    for (const decision of decisions) {
      if ('next' in decision) expect(() => assertValidTransition(current, decision.next)).not.toThrow();
      else expect(['reject', 'done', 'empty-commit']).toContain(decision.kind);
    }
  });
});

describe('epochs', () => {
  test('start at 0 and increase with each new producer', () => {
    expect(begun()).toMatchObject({ producerId: 5, producerEpoch: 0, state: 'empty', startedAtMs: -1 });
    expect(nextOf(initialized(begun()))).toMatchObject({
      producerId: 5,
      producerEpoch: 1,
      lastProducerEpoch: -1,
    });
  });

  test('are bumped once for a recovering producer, despite retries (KIP-360)', () => {
    const after = nextOf(initialized(begun(), 5, 0));
    expect(after).toMatchObject({ producerEpoch: 1, lastProducerEpoch: 0 });
    expect(nextOf(initialized(after, 5, 0))).toMatchObject({ producerEpoch: 1, lastProducerEpoch: 0 });
    expect(initialized(nextOf(initialized(after, 5, 1)), 5, 0)).toMatchObject({
      errorCode: ERROR_CODES.PRODUCER_FENCED,
    });
    expect(initialized(after, 6, 0)).toMatchObject({ errorCode: ERROR_CODES.PRODUCER_FENCED });
  });

  test('exhaustion yields a new producer id, also on retry', () => {
    const last = begun({ producerEpoch: 32_766 });
    expect(initialized(last)).toEqual({ kind: 'allocate' });
    const after = nextOf(initialized(last, 5, 32_766, FRESH));
    expect(after).toMatchObject({ producerId: FRESH, producerEpoch: 0, previousProducerId: 5 });
    expect(nextOf(initialized(after, 5, 32_766))).toMatchObject({ producerId: FRESH, producerEpoch: 0 });
    expect(initialized(after, 5, 3)).toMatchObject({ errorCode: ERROR_CODES.PRODUCER_FENCED });
  });

  test('fencing at the last epoch gives the next producer a new id', () => {
    const open = withPartitions(begun({ producerEpoch: 32_766 }), [position], [], 2, 1);
    const after = toCompletedState(prepareFencingAbort(open, 2), 3);
    expect(after).toMatchObject({ producerId: 5, producerEpoch: 32_767, state: 'complete-abort' });
    expect(initialized(after)).toEqual({ kind: 'allocate' });
    expect(nextOf(initialized(after, 5, 32_766, FRESH))).toMatchObject({
      producerId: FRESH,
      producerEpoch: 0,
    });
  });

  test('the reserved epoch is never returned to or accepted from a client', () => {
    const open = withPartitions(begun({ producerEpoch: 32_766 }), [position], [], 2, 1);
    const after = toCompletedState(prepareFencingAbort(open, 2), 3);
    const rejected = { kind: 'reject', errorCode: ERROR_CODES.PRODUCER_FENCED };
    expect(ended(after, 'abort', 2, 32_766)).toEqual(rejected);
    for (const version of [0, 2] as const) expect(ended(after, 'abort', version, 32_767)).toEqual(rejected);
    expect(checkProducer(after, { producerId: 5, producerEpoch: 32_767 })).toBe(ERROR_CODES.PRODUCER_FENCED);
    expect(checkProducer(open, { producerId: 5, producerEpoch: 32_766 })).toBe(ERROR_CODES.NONE);
  });

  test('each KIP-890 EndTxn bumps the epoch, and exhaustion yields a new id', () => {
    const prepared = nextOf(ended(withPartitions(begun(), [position], ['g'], 2, 1), 'commit', 2));
    expect(prepared).toMatchObject({ state: 'prepare-commit', producerEpoch: 1, lastProducerEpoch: 0 });
    expect(toCompletedState(prepared, 5)).toMatchObject({
      state: 'complete-commit',
      producerEpoch: 1,
      startedAtMs: 1,
    });
    expect(toCompletedState(prepared, 5).partitions.size + toCompletedState(prepared, 5).groups.size).toBe(0);
    const last = nextOf(
      ended(withPartitions(begun({ producerEpoch: 32_766 }), [position], [], 2, 1), 'abort', 2),
    );
    expect(last).toMatchObject({ producerId: 5, producerEpoch: 32_767, nextProducerId: FRESH });
    expect(nextIdentity(last)).toEqual({ producerId: FRESH, producerEpoch: 0 });
    const after = toCompletedState(last, 6);
    expect(after).toMatchObject({
      producerId: FRESH,
      producerEpoch: 0,
      previousProducerId: 5,
      nextProducerId: -1,
    });
    const retry = { producerId: 5, producerEpoch: 32_766, outcome: 'abort', clientVersion: 2 } as const;
    expect(decideEndTxn(after, retry, undefined, 7)).toEqual({ kind: 'done' });
  });

  test('an older client keeps its epoch', () => {
    const prepared = nextOf(ended(withPartitions(begun(), [position], [], 0, 1), 'commit', 0));
    expect(prepared).toMatchObject({ producerEpoch: 0, state: 'prepare-commit' });
  });
});

test('state round-trips, and malformed bytes decode to undefined', () => {
  const transaction = {
    ...withPartitions(
      begun({ lastProducerEpoch: 4, previousProducerId: 8, nextProducerId: 9 }),
      [position],
      ['g', ''],
      2,
      12,
    ),
    updatedAtMs: 13,
  };
  const { key, value } = encodeTransaction('x', transaction)!;
  expect(decodeKey(key)).toBe('x');
  expect(decodeValue('x', value!)).toEqual(transaction);
  expect(encodeTransaction('x', null)?.value).toBeNull();
  for (let cut = 0; cut < value!.length; cut++)
    expect(decodeValue('x', value!.subarray(0, cut))).toBeUndefined();
  expect(decodeKey(Buffer.from([0, 9, 0, 1, 65]))).toBeUndefined();
});
