// The results of lookups: sorted runs of consecutive offsets.
import type { CandidateSelection, Candidates } from '../../protocols/port/index.ts';
import { assert } from '../../storage/base/assert.ts';
import { partitionPoint } from '../../storage/base/binary-search.ts';

/** A run is one number, `start * START_UNIT + length * 2 + isQos0`, which limits the offsets of a span. */
export const SPAN_OFFSETS_MAX = 2 ** 25;
const START_UNIT = 4 * SPAN_OFFSETS_MAX;
/** With more than one run per this many offsets, marking each offset is cheaper than sorting. */
const DENSE_OFFSETS_PER_RUN = 16;
const SORTED_RUNS_MIN = 256;

const packRun = (start: number, length: number, qos0Bit: number) => start * START_UNIT + length * 2 + qos0Bit;
const startOf = (run: number) => Math.floor(run / START_UNIT);
const lowBitsOf = (run: number) => run - startOf(run) * START_UNIT;
const endOf = (run: number) => startOf(run) + (lowBitsOf(run) >>> 1);
const qos0BitOf = (run: number) => lowBitsOf(run) & 1;

export interface Lookup {
  readonly from: number;
  readonly to: number;
  /** Whether the window must end at `to`, instead of starting at `from`. */
  readonly isBackward: boolean;
}

/** A window in which every offset is a candidate. */
export function everyOffset(from: number, to: number): Candidates {
  return {
    from,
    to,
    isExact: false,
    next: (offset) => offset,
    previous: (offset) => offset,
    count: (start, end) => Math.max(0, Math.min(end, to) - Math.max(start, from)),
  };
}

/** Also sent between nodes. */
export interface RunList {
  readonly from: number;
  readonly to: number;
  readonly isExact: boolean;
  /** Whether the mapping's settings determined the MQTT topic of any record. */
  readonly usesRouting: boolean;
  /** The offset to which the runs' starts are relative. The first and last run can exceed the window. */
  readonly base: number;
  readonly runs: readonly number[];
}

export class RunWindow implements Candidates {
  readonly from: number;
  readonly to: number;
  readonly isExact: boolean;
  readonly list: RunList;

  constructor(list: RunList) {
    this.from = list.from;
    this.to = list.to;
    this.isExact = list.isExact;
    this.list = list;
  }

  next(offset: number, selection: CandidateSelection = 'all'): number {
    if (offset < this.from || offset >= this.to) return offset;
    const { base, runs } = this.list;
    for (let at = this.#runsEndedBy(offset); at < runs.length; at++)
      if (isSelected(runs[at]!, selection)) return Math.max(offset, base + startOf(runs[at]!));
    return this.to;
  }

  previous(offset: number, selection: CandidateSelection = 'all'): number {
    if (offset < this.from || offset >= this.to) return offset;
    const { base, runs } = this.list;
    for (let at = this.#runsStartedBefore(offset + 1) - 1; at >= 0; at--)
      if (isSelected(runs[at]!, selection)) return Math.min(offset, base + endOf(runs[at]!) - 1);
    return this.from - 1;
  }

  count(from: number, to: number, selection: CandidateSelection = 'all'): number {
    const { base, runs } = this.list;
    const start = Math.max(from, this.from) - base;
    const end = Math.min(to, this.to) - base;
    let count = 0;
    for (let at = this.#runsEndedBy(base + start); start < end && at < runs.length; at++) {
      const run = runs[at]!;
      if (startOf(run) >= end) break;
      if (isSelected(run, selection)) count += Math.min(end, endOf(run)) - Math.max(start, startOf(run));
    }
    return count;
  }

  /** The part that answers the lookup, with at most `runsMax` runs. */
  slice(lookup: Lookup, runsMax: number): RunWindow {
    const { base, runs } = this.list;
    let from = Math.max(lookup.from, this.from);
    let to = Math.min(lookup.to, this.to);
    let first = this.#runsEndedBy(from);
    let end = this.#runsStartedBefore(to);
    if (end - first > runsMax && lookup.isBackward) {
      first = end - runsMax;
      from = base + endOf(runs[first - 1]!);
    } else if (end - first > runsMax) {
      end = first + runsMax;
      to = base + startOf(runs[end]!);
    }
    return new RunWindow({ ...this.list, from, to, runs: runs.slice(first, end) });
  }

  #runsEndedBy(offset: number): number {
    const { base, runs } = this.list;
    return partitionPoint(runs.length, (at) => base + endOf(runs[at]!) <= offset);
  }

  #runsStartedBefore(offset: number): number {
    const { base, runs } = this.list;
    return partitionPoint(runs.length, (at) => base + startOf(runs[at]!) < offset);
  }
}

function isSelected(run: number, selection: CandidateSelection): boolean {
  return selection === 'all' || qos0BitOf(run) === 0;
}

/** The kinds of run in a span. `ABORTED` and `REQUEST` are flags on the first three. */
export const KIND = {
  QUEUED: 0,
  QOS_0: 1,
  /** The mapping rule gives the QoS. */
  RULE_QOS: 2,
  /** A gap, an abridged topic, or either MQTT topic of a record that has another one for the sessions that queued it without a stamp. */
  UNCERTAIN: 3,
  ABORTED: 4,
  /** The record has the header that asks for receipts. */
  REQUEST: 8,
} as const;
const KIND_FLAGS = KIND.ABORTED | KIND.REQUEST;

/** Matches every filter. It has the lost and unreadable offsets, which a repair can fill with any records. */
export const GAP_TOPIC = '';

export interface RunSelector {
  readonly withAborted: boolean;
  readonly onlyRequests?: boolean | undefined;
  /** Whether the mapping rule of a topic, in Latin-1 form, sets QoS 0. Undefined if no rule does. */
  readonly hasRuleQos0: ((topic: string) => boolean) | undefined;
}

/** Collects the runs of matching topics, in any order. */
export class RunCollector {
  readonly from: number;
  readonly to: number;
  readonly #selector: RunSelector;
  #runs: number[] = [];
  /** Replaces `#runs` once they are dense. Per offset: 0 for no candidate, or else 1 plus the QoS 0 bit. */
  #marks: Uint8Array | undefined;
  #isExact = true;
  #ruleTopic: string | undefined;
  #isRuleQos0 = false;

  constructor(from: number, to: number, selector: RunSelector) {
    assert(from < to && to - from <= SPAN_OFFSETS_MAX, 'a window lies within one span');
    this.from = from;
    this.to = to;
    this.#selector = selector;
  }

  add(topic: string, offset: number, length: number, kind: number): void {
    const start = Math.max(offset, this.from) - this.from;
    const end = Math.min(offset + length, this.to) - this.from;
    if (start >= end || ((kind & KIND.ABORTED) !== 0 && !this.#selector.withAborted)) return;
    if ((kind & ~KIND_FLAGS) === KIND.UNCERTAIN) this.#isExact = false;
    else if (this.#selector.onlyRequests && (kind & KIND.REQUEST) === 0) return;
    const run = packRun(start, end - start, this.#isQos0(topic, kind & ~KIND_FLAGS) ? 1 : 0);
    if (this.#marks !== undefined) mark(this.#marks, run);
    else if (this.#runs.push(run) > SORTED_RUNS_MIN + (this.to - this.from) / DENSE_OFFSETS_PER_RUN) {
      this.#marks = new Uint8Array(this.to - this.from);
      for (const earlier of this.#runs) mark(this.#marks, earlier);
      this.#runs = [];
    }
  }

  finish(usesRouting: boolean): RunWindow {
    const { from, to } = this;
    const runs = this.#marks === undefined ? sortAndJoin(this.#runs) : runsOfMarks(this.#marks);
    return new RunWindow({ from, to, isExact: this.#isExact, usesRouting, base: from, runs });
  }

  #isQos0(topic: string, kind: number): boolean {
    const { hasRuleQos0 } = this.#selector;
    if (kind !== KIND.RULE_QOS || hasRuleQos0 === undefined) return kind === KIND.QOS_0;
    if (topic !== this.#ruleTopic) this.#isRuleQos0 = hasRuleQos0(topic);
    this.#ruleTopic = topic;
    return this.#isRuleQos0;
  }
}

function mark(marks: Uint8Array, run: number): void {
  const value = 1 + qos0BitOf(run);
  for (let at = startOf(run), end = endOf(run); at < end; at++) marks[at] = value;
}

function runsOfMarks(marks: Uint8Array): number[] {
  const runs: number[] = [];
  for (let start = 0, end = 0; start < marks.length; start = end) {
    const value = marks[start]!;
    while (end < marks.length && marks[end] === value) end++;
    if (value > 0) runs.push(packRun(start, end - start, value - 1));
  }
  return runs;
}

function sortAndJoin(unsorted: number[]): number[] {
  if (unsorted.length < 2) return unsorted;
  const runs: number[] = [];
  for (const run of new Float64Array(unsorted).sort()) {
    const last = runs.at(-1);
    if (last !== undefined && endOf(last) >= startOf(run) && qos0BitOf(last) === qos0BitOf(run))
      runs[runs.length - 1] = last + 2 * Math.max(0, endOf(run) - endOf(last));
    else runs.push(run);
  }
  return runs;
}
