import * as fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import type { Outcome } from '../../../../protocols/port/index.ts';
import { Deliveries } from '../../../../src/features/queues/deliveries.ts';

const RULES = { lockMs: 10, deliveryLimit: 4, spanMax: 6, hasDeadLetters: true };
const newCounts = () => ({ accepted: 0, released: 0, expired: 0, deadLettered: 0, discarded: 0, removed: 0 });
const WORKERS = ['kafka-1', 'kafka-2', 'mqtt-1', 'mqtt-2'];

interface ModelRecord {
  readonly kind: 'matching' | 'excluded' | 'marker';
  state: 'available' | 'held' | 'dying' | 'accepted' | 'dead';
  holder?: string;
  untilMs: number;
  count: number;
}

/** Runs the state machine beside a plain list of records, and compares every result with it. */
class Harness {
  readonly log: ModelRecord[] = [];
  deliveries = new Deliveries([{ next: 0, pending: [] }], newCounts());
  nowMs = 0;

  scan(count: number): void {
    const { lanes } = this.deliveries;
    for (const [index, lane] of lanes.entries()) {
      const kinds = lanes.length === 1 ? ['matching', 'excluded'] : [index === 0 ? 'matching' : 'excluded'];
      const endOffset = Math.min(this.log.length, lane.scannedOffset + count);
      const offsets = [...this.log.keys()].slice(lane.scannedOffset, endOffset);
      lane.extend(
        offsets.filter((at) => kinds.includes(this.log[at]!.kind)).map((at) => [at, at]),
        endOffset,
      );
    }
  }

  acquire(holder: string, recordsMax: number): number[] {
    const takesExcluded = holder.startsWith('kafka');
    if (!takesExcluded && this.deliveries.lanes.length === 1) this.deliveries.split();
    const runs = this.deliveries.acquire(
      { holder, recordsMax, takesExcluded, mayAdmit: true },
      RULES,
      this.nowMs,
    );
    const offsets: number[] = [];
    for (const { firstOffset, lastOffset, deliveryCount } of runs) {
      for (let offset = firstOffset; offset <= lastOffset; offset++) {
        const record = this.log[offset]!;
        if (record.state !== 'available' || record.kind === 'marker' || deliveryCount !== record.count + 1)
          throw new Error(
            `delivery ${deliveryCount} of offset ${offset}, which is ${JSON.stringify(record)}`,
          );
        Object.assign(record, {
          state: 'held',
          holder,
          untilMs: this.nowMs + RULES.lockMs,
          count: deliveryCount,
        });
        offsets.push(offset);
      }
    }
    if (offsets.length > recordsMax) throw new Error(`${offsets.length} records exceed ${recordsMax}`);
    if (offsets.length > 1 && offsets.some((offset) => this.log[offset]!.count >= RULES.deliveryLimit))
      throw new Error('a last attempt is not alone');
    // An MQTT member declines an excluded record that was pending before the filter was set.
    for (const offset of offsets)
      if (!takesExcluded && this.log[offset]!.kind === 'excluded')
        this.acknowledge(holder, offset, 'decline');
    return offsets;
  }

  acknowledge(holder: string, offset: number, outcome: Outcome): void {
    const acknowledgements = [{ firstOffset: offset, lastOffset: offset, outcome }];
    const record = this.log[offset];
    const isHeld = record?.state === 'held' && record.holder === holder;
    const isFinished = record?.kind === 'marker' || record?.state === 'accepted' || record?.state === 'dead';
    const problem = this.deliveries.check(holder, acknowledgements);
    if (isHeld ? problem !== undefined : problem === undefined && !isFinished)
      throw new Error(`check gave ${problem} for ${holder} and ${JSON.stringify(record)}`);
    this.deliveries.acknowledge(holder, acknowledgements, RULES, this.nowMs);
    if (!isHeld) return;
    if (outcome === 'renew') record.untilMs = this.nowMs + RULES.lockMs;
    else if (outcome === 'release') this.#release(record);
    else if (outcome === 'accept' || outcome === 'reject')
      record.state = outcome === 'accept' ? 'accepted' : 'dying';
    else Object.assign(record, { state: 'available', count: record.count - 1 });
  }

  leave(holder: string): void {
    this.deliveries.releaseAll(holder, RULES);
    for (const record of this.log)
      if (record.state === 'held' && record.holder === holder) this.#release(record);
  }

  wait(durationMs: number): void {
    this.nowMs += durationMs;
    this.deliveries.expire(RULES, this.nowMs);
    for (const record of this.log)
      if (record.state === 'held' && record.untilMs <= this.nowMs) this.#release(record);
  }

  writeDeadLetters(): void {
    const dying = this.deliveries.dying();
    const expected = [...this.log.keys()].filter((offset) => this.log[offset]!.state === 'dying');
    expect(dying.map(({ offset }) => offset).sort((a, b) => a - b)).toEqual(expected);
    for (const record of dying) this.deliveries.bury(record, 'deadLettered');
    for (const offset of expected) this.log[offset]!.state = 'dead';
  }

  redrive(): void {
    for (const [offset, record] of this.log.entries())
      if (record.state === 'dead' && this.deliveries.revive(offset, RULES) === 'revived')
        Object.assign(record, { state: 'available', count: 0 });
  }

  failOver(): void {
    this.deliveries = new Deliveries(JSON.parse(JSON.stringify(this.deliveries.toStored())), newCounts());
    for (const record of this.log) if (record.state === 'held') record.state = 'available';
  }

  #release(record: ModelRecord): void {
    record.state = record.count >= RULES.deliveryLimit ? 'dying' : 'available';
  }
}

type Step = (harness: Harness) => void;
const worker = fc.constantFrom(...WORKERS);
const outcome = fc.constantFrom<Outcome>('accept', 'release', 'release', 'reject', 'renew', 'return');
const kinds = fc.array(fc.constantFrom<ModelRecord['kind']>('matching', 'matching', 'excluded', 'marker'));

const steps: fc.Arbitrary<Step>[] = [
  kinds.map((added) => (harness) => {
    harness.log.push(
      ...added.map((kind): ModelRecord => ({ kind, state: 'available', untilMs: 0, count: 0 })),
    );
  }),
  fc.nat(12).map((count) => (harness) => harness.scan(count)),
  fc.tuple(worker, fc.nat(5)).map(
    ([holder, count]) =>
      (harness) =>
        void harness.acquire(holder, count),
  ),
  fc.tuple(worker, fc.nat(20), outcome).map((args) => (harness) => harness.acknowledge(...args)),
  fc.tuple(worker, outcome).map(([holder, chosen]) => (harness) => {
    for (const offset of harness.acquire(holder, 3)) harness.acknowledge(holder, offset, chosen);
  }),
  fc.nat(12).map((durationMs) => (harness) => harness.wait(durationMs)),
  worker.map((holder) => (harness) => harness.leave(holder)),
  fc.constantFrom('writeDeadLetters', 'redrive', 'failOver').map((name) => (harness) => harness[name]()),
];

test('every record is accepted or dead-lettered, has one holder at a time and never returns once finished', async () => {
  const program = fc.array(fc.oneof(...steps), { minLength: 40, maxLength: 120 });
  const property = fc.property(program, (chosen) => {
    const harness = new Harness();
    for (const step of chosen) {
      step(harness);
      const heldCount = harness.log.filter(({ state }) => state === 'held').length;
      if (harness.deliveries.heldCount !== heldCount) throw new Error(`${heldCount} records should be held`);
    }
    harness.wait(RULES.lockMs);
    harness.scan(harness.log.length);
    for (let offsets = [-1]; offsets.length > 0;) {
      harness.writeDeadLetters();
      offsets = harness.acquire('kafka-1', 5);
      for (const offset of offsets) harness.acknowledge('kafka-1', offset, 'accept');
    }
    const unfinished = harness.log.filter(
      ({ kind, state }) => kind !== 'marker' && !/accepted|dead/.test(state),
    );
    expect(unfinished).toEqual([]);
  });
  await fc.assert(property, { numRuns: 300 });
});

test('a held record stops new deliveries at the span, but not redeliveries within it', () => {
  const harness = new Harness();
  for (let count = 0; count < 10; count++)
    harness.log.push({ kind: 'matching', state: 'available', untilMs: 0, count: 0 });
  harness.scan(10);
  expect(harness.acquire('kafka-1', 10)).toEqual([0, 1, 2, 3, 4, 5]);
  for (const offset of [1, 2, 3, 4]) harness.acknowledge('kafka-1', offset, 'accept');
  harness.acknowledge('kafka-1', 5, 'release');
  expect(harness.acquire('kafka-2', 10)).toEqual([5]);
  harness.acknowledge('kafka-1', 0, 'accept');
  expect(harness.acquire('kafka-2', 10)).toEqual([6, 7, 8, 9]);
});

const demandOf = (holder: string) => ({ holder, recordsMax: 9, takesExcluded: true, mayAdmit: true });

test('a record that is sent back before its lane reaches it has one holder', () => {
  const deliveries = new Deliveries(
    [
      { next: 1, pending: [] },
      { next: 0, pending: [] },
    ],
    newCounts(),
  );
  expect(deliveries.revive(0, RULES)).toBe('revived');
  expect(deliveries.acquire(demandOf('a'), RULES, 0)).toMatchObject([{ firstOffset: 0 }]);
  deliveries.lanes[1]!.extend([[0, 1]], 2);
  expect(deliveries.acquire(demandOf('b'), RULES, 0)).toEqual([
    { firstOffset: 1, lastOffset: 1, deliveryCount: 1 },
  ]);
});

test('acknowledging finished offsets does not look them up', () => {
  const deliveries = new Deliveries([{ next: 104, pending: [[100, 103, 0]] }], newCounts());
  deliveries.acquire(demandOf('a'), RULES, 0);
  const lookUp = vi.spyOn(deliveries.lanes[0]!.pending, 'get');
  const runs = [0, 50, 98].map((firstOffset) => ({
    firstOffset,
    lastOffset: firstOffset + 2,
    outcome: 'accept' as const,
  }));
  deliveries.acknowledge('a', runs, RULES, 0);
  expect(lookUp.mock.calls).toEqual([[100]]);
  expect(deliveries.heldCount).toBe(3);
});
