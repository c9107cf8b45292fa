// Compares a node's system clock with the trusted clocks of the other nodes.
import type { ClockReport } from '../base/environment.ts';
import { TOLERANCE_MS } from './corrections.ts';

const REPORT_AGE_MAX_MS = 30_000;

interface PeerTime {
  /** The node's time minus the monotonic time at which it was reported. */
  readonly offsetMs: number;
  readonly receivedAtMs: number;
  readonly skippedUntilMs: number;
}

export class PeerClocks {
  /** The time of a majority of the cluster that does not include this node, minus the monotonic time. */
  majorityOffsetMs: number | undefined;
  readonly #reports = new Map<number, PeerTime>();
  #nodeCount = 1;

  add(nodeId: number, report: ClockReport, nodeCount: number, monotonicMs: number): void {
    const { timeMs, isTrusted, skippedUntilMs = 0 } = report;
    this.#nodeCount = nodeCount;
    if (isTrusted)
      this.#reports.set(nodeId, {
        offsetMs: timeMs - monotonicMs,
        receivedAtMs: monotonicMs,
        skippedUntilMs,
      });
    else this.#reports.delete(nodeId);
    this.update(monotonicMs);
  }

  /** Forgets old reports, and finds the majority. */
  update(monotonicMs: number): void {
    for (const [nodeId, { receivedAtMs }] of this.#reports)
      if (monotonicMs - receivedAtMs > REPORT_AGE_MAX_MS) this.#reports.delete(nodeId);
    const offsets = [...this.#reports.values()].map(({ offsetMs }) => offsetMs).sort((a, b) => a - b);
    // Any majority includes the median.
    const median = offsets[offsets.length >> 1];
    const isMajority = median !== undefined && this.#countNear(median) > this.#nodeCount / 2;
    this.majorityOffsetMs = isMajority ? median : undefined;
  }

  /** Whether the trusted nodes have measured or accepted all the time since `timeMs`. */
  confirmTimeSince(timeMs: number): boolean {
    return [...this.#reports.values()].every(({ skippedUntilMs }) => skippedUntilMs < timeMs);
  }

  /** Whether any trusted node has this time. */
  includes(timeMs: number, monotonicMs: number): boolean {
    return this.#countNear(timeMs - monotonicMs) > 0;
  }

  /** Whether another node contradicts this one, and no majority supports it. */
  contests(timeMs: number, monotonicMs: number): boolean {
    const agreeing = this.#countNear(timeMs - monotonicMs);
    return agreeing < this.#reports.size && agreeing + 1 <= this.#nodeCount / 2;
  }

  #countNear(offsetMs: number): number {
    let count = 0;
    for (const report of this.#reports.values())
      if (Math.abs(report.offsetMs - offsetMs) <= TOLERANCE_MS) count++;
    return count;
  }
}
