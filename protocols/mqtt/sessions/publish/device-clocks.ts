// Finds the senders whose `polylog.timestamp` keeps differing from the hub's time.
//
// Old timestamps alone prove nothing, because a device may be uploading its buffer. The timestamps of an upload gain on the
// hub's time, or run backwards. Those of a slow clock, a stopped clock or a count from the boot do neither.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import { LruList, type LruNode } from '../../../../storage/base/lru-list.ts';
import type { Owner } from '../../../access/owners.ts';
import type { Clock } from '../../../port/index.ts';
import type { DeviceTime } from '../../../port/mqtt-admin.ts';

/** A Prometheus query looks back this far for a current value. */
const TOLERANCE_MS = 5 * 60_000;
/** A difference has lasted once this many messages have shown it, each at least the interval after the previous one. */
const SAMPLES_MIN = 3;
const SAMPLE_INTERVAL_MS = 30_000;
/** The variation of a message's delay. A clock that is years behind is allowed more, so that batching cannot hide it. */
const JITTER_MS = 5000;
const JITTER_PER_LAG = 1e-4;
/** A silent sender is reported for this long, or for two of its intervals. */
const REPORTED_MS = 15 * 60_000;
const REMEMBERED_MS = 3 * 3_600_000;
export const TRACKED_MAX = 2000;
const TOPIC_LENGTH_MAX = 512;

/** Consecutive messages whose times fit one wrong clock. */
interface Run extends LruNode<Run> {
  readonly key: string;
  last: DeviceTime;
  lagMaxMs: number;
  timestampMaxMs: number;
  sampleCount: number;
  sampledAtMs: number;
  intervalMs: number;
  seenAtMonotonicMs: number;
}

export class DeviceClocks {
  readonly #clock: Clock;
  readonly #byClient = new Runs();
  /** Finds a device that changes its client ID, or that shares a gateway with correct ones. */
  readonly #byTopic = new Runs();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  observe(time: DeviceTime): void {
    const { clientId, mqttTopic = '' } = time;
    if (mqttTopic.length > TOPIC_LENGTH_MAX)
      this.#byClient.observe(clientId, { ...time, mqttTopic: undefined }, this.#clock);
    else {
      this.#byClient.observe(clientId, time, this.#clock);
      this.#byTopic.observe(mqttTopic, time, this.#clock);
    }
  }

  /** One message of each sender with a wrong clock. Every user's first sender precedes any user's second. */
  wrong(): DeviceTime[] {
    const clientsByOwner = new Map<Owner, Set<string>>();
    const rounds: DeviceTime[][] = [];
    for (const time of [this.#byClient, this.#byTopic].flatMap((runs) => runs.lasting(this.#clock))) {
      const clients = clientsByOwner.get(time.owner) ?? new Set();
      if (clients.has(time.clientId)) continue;
      if (rounds.length === clients.size) rounds.push([]);
      rounds[clients.size]!.push(time);
      clientsByOwner.set(time.owner, clients.add(time.clientId));
    }
    return rounds.flat();
  }
}

/** A full table ignores new senders. With eviction, no run of a larger fleet would last. */
class Runs {
  readonly #runs = new Map<string, Run>();
  readonly #order = new LruList<Run>();
  readonly #share = new FairShare(TRACKED_MAX);

  observe(name: string, time: DeviceTime, clock: Clock): void {
    const isRight = Math.abs(lagOf(time)) <= TOLERANCE_MS;
    if (isRight && this.#share.heldBy(time.owner) === 0) return;
    const monotonicMs = clock.monotonic();
    this.#expire(monotonicMs);
    const key = `${time.owner ?? ''}\0${name}`;
    const run = this.#runs.get(key);
    if (run !== undefined && !isRight && fits(run, time)) {
      extend(run, time, monotonicMs);
      this.#order.touch(run);
      return;
    }
    if (run !== undefined) this.#delete(run);
    if (isRight || !this.#share.tryTake(time.owner)) return;
    const started = startRun(key, time, monotonicMs);
    this.#runs.set(key, started);
    this.#order.add(started);
  }

  lasting(clock: Clock): DeviceTime[] {
    const monotonicMs = clock.monotonic();
    this.#expire(monotonicMs);
    return [...this.#runs.values()]
      .filter(
        ({ sampleCount, seenAtMonotonicMs, intervalMs }) =>
          sampleCount >= SAMPLES_MIN &&
          monotonicMs - seenAtMonotonicMs <= Math.max(REPORTED_MS, 2 * intervalMs),
      )
      .map(({ last }) => last);
  }

  #expire(monotonicMs: number): void {
    const order = this.#order;
    while (order.oldest !== undefined && monotonicMs - order.oldest.seenAtMonotonicMs > REMEMBERED_MS)
      this.#delete(order.oldest);
  }

  #delete(run: Run): void {
    this.#runs.delete(run.key);
    this.#order.remove(run);
    this.#share.release(run.last.owner);
  }
}

function lagOf({ arrivalMs, timestampMs }: DeviceTime): number {
  return arrivalMs - timestampMs;
}

function startRun(key: string, time: DeviceTime, monotonicMs: number): Run {
  return {
    key,
    last: time,
    lagMaxMs: lagOf(time),
    timestampMaxMs: time.timestampMs,
    sampleCount: 1,
    sampledAtMs: time.arrivalMs,
    intervalMs: 0,
    seenAtMonotonicMs: monotonicMs,
    older: undefined,
    newer: undefined,
  };
}

function fits({ lagMaxMs, timestampMaxMs }: Run, time: DeviceTime): boolean {
  const lagMs = lagOf(time);
  // No buffer explains a time in the future.
  if (lagMs < 0 || lagMaxMs < 0) return lagMs < 0 && lagMaxMs < 0;
  const jitterMs = Math.max(JITTER_MS, lagMs * JITTER_PER_LAG);
  return lagMs >= lagMaxMs - jitterMs && time.timestampMs >= timestampMaxMs - jitterMs;
}

function extend(run: Run, time: DeviceTime, monotonicMs: number): void {
  run.last = time;
  run.lagMaxMs = Math.max(run.lagMaxMs, lagOf(time));
  run.timestampMaxMs = Math.max(run.timestampMaxMs, time.timestampMs);
  run.seenAtMonotonicMs = monotonicMs;
  if (time.arrivalMs - run.sampledAtMs < SAMPLE_INTERVAL_MS) return;
  run.sampleCount++;
  run.intervalMs = time.arrivalMs - run.sampledAtMs;
  run.sampledAtMs = time.arrivalMs;
}
