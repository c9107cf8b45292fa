// One sender, its screens, and an idle subscriber elsewhere in the same Kafka topic.
import { setTimeout as sleep } from 'node:timers/promises';
import { cpuMicroseconds } from '../measured-hub.ts';
import type { FeedHub } from './feed-hub.ts';
import { type FeedRow, KAFKA_TOPIC } from './rows.ts';
import { Screen } from './screen.ts';
import { openSender, type Sender } from './senders.ts';

const TICK_MS = 10;
const CONNECTS_AT_ONCE = 20;
const WARM_UP_MS = 2000;
const STALL_MS = 1000;
const FINAL_MS = 2000;
const SATURATION_MS = 4000;
/** A feed with no more lag than this keeps up. */
export const PROMPT_LAG_MS = 250;

export interface FeedFigures {
  /** The worst screen's lag, at its lowest during the last two seconds. */
  readonly finalLagMs: number;
  readonly peakLagMs: number;
  /** Includes the sender's stall. */
  readonly longestSilenceMs: number;
  readonly deliveries: number;
  readonly cpuMicrosecondsPerDelivery: number;
}

export class Feed {
  readonly #pid: number;
  readonly #row: FeedRow;
  readonly #screens: readonly Screen[];
  readonly #send: Sender;
  #sent = 0;

  private constructor(pid: number, row: FeedRow, screens: readonly Screen[], send: Sender) {
    this.#pid = pid;
    this.#row = row;
    this.#screens = screens;
    this.#send = send;
  }

  static async open(hub: FeedHub, row: FeedRow): Promise<Feed> {
    const { qos, groups } = row;
    const screens: Screen[] = [];
    const connect = async (group: number) =>
      new Screen(await hub.connect({ topic: `${KAFKA_TOPIC}/${group}/#`, qos }), group, qos);
    while (screens.length < row.screens) {
      const length = Math.min(CONNECTS_AT_ONCE, row.screens - screens.length);
      const connecting = Array.from({ length }, (_, index) => connect((screens.length + index) % groups));
      screens.push(...(await Promise.all(connecting)));
    }
    await hub.connect({ topic: `${KAFKA_TOPIC}/idle`, qos });
    return new Feed(hub.process.pid, row, screens, await openSender(hub, row));
  }

  /** Sends at a steady rate. After the warm-up, the sender stalls once, and then sends what has become due. */
  async runWithStall(rate: number, durationMs: number): Promise<FeedFigures> {
    const startMs = performance.now();
    const sendUntil = async (endMs: number) => {
      const lagsMs: number[] = [];
      do {
        await sleep(TICK_MS);
        const due = Math.floor(((performance.now() - startMs) * rate) / 1000);
        lagsMs.push((1000 * Math.max(0, due - this.#firstMissing())) / rate);
        this.#sendUpTo(due);
      } while (performance.now() - startMs < endMs);
      return lagsMs;
    };
    await sendUntil(WARM_UP_MS);
    for (const screen of this.#screens) screen.startTiming();
    const [earlierCpu, earlierDeliveries] = [cpuMicroseconds(this.#pid), this.#deliveries()];
    await sleep(STALL_MS);
    const lagsMs = await sendUntil(durationMs - FINAL_MS);
    const finalLagsMs = await sendUntil(durationMs);
    const deliveries = this.#deliveries() - earlierDeliveries;
    return {
      finalLagMs: Math.min(...finalLagsMs),
      peakLagMs: Math.max(...lagsMs, ...finalLagsMs),
      longestSilenceMs: Math.max(...this.#screens.map((screen) => screen.longestSilenceMs)),
      deliveries,
      cpuMicrosecondsPerDelivery: (cpuMicroseconds(this.#pid) - earlierCpu) / deliveries,
    };
  }

  /** Returns the messages per second that reach all screens while the sender stays {@link PROMPT_LAG_MS} ahead. */
  async findSustainedRate(): Promise<number> {
    const saturate = async (expectedRate: number, durationMs: number) => {
      const [startMs, first] = [performance.now(), this.#firstMissing()];
      const ahead = Math.ceil((Math.max(expectedRate, this.#row.rate / 4) * PROMPT_LAG_MS) / 1000);
      while (performance.now() - startMs < durationMs) {
        this.#sendUpTo(this.#firstMissing() + ahead);
        await sleep(TICK_MS);
      }
      return (1000 * (this.#firstMissing() - first)) / (performance.now() - startMs);
    };
    const estimate = await saturate(await saturate(this.#row.rate, WARM_UP_MS / 2), WARM_UP_MS / 2);
    return saturate(estimate, SATURATION_MS);
  }

  #sendUpTo(end: number): void {
    if (end <= this.#sent) return;
    this.#send(this.#sent, end);
    this.#sent = end;
  }

  /** The number of the oldest message that some screen has yet to receive. */
  #firstMissing(): number {
    const { groups } = this.#row;
    return this.#screens.reduce(
      (first, { received, group }) => Math.min(first, received * groups + group),
      this.#sent,
    );
  }

  #deliveries(): number {
    return this.#screens.reduce((sum, { received }) => sum + received, 0);
  }
}
