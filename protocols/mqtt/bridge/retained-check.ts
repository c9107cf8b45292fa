// Fetches the retained messages that a remote broker dropped when the bridge subscribed, and reports whether any are
// still missing.
//
// A broker queues all matching retained messages at once and silently drops those above its queue limit: 1,000 in
// Mosquitto. QoS 0 bypasses that queue, so a second connection reads them again at QoS 0. Those can be dropped too if
// the socket is full. Each SUBSCRIBE therefore ends with a known retained topic, whose message marks the end of the list.
import { delay, withDeadline } from '../../../storage/base/timeout.ts';
import { matchesFilter } from '../../mapping/topic-filter.ts';
import type { BridgeOptions, RetainedCheckView } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { describeReason, isFailure } from '../reason-codes.ts';
import type { Author } from '../server/system/direct-publish.ts';
import type { Crossing } from './crossing.ts';
import { Inbound } from './inbound.ts';
import type { Message } from './message.ts';
import { RemoteConnection } from './remote-connection.ts';
import { describeError } from './remote-errors.ts';

/** The smallest default queue limit, that of Mosquitto 1. Fewer retained messages need no check. */
const SUSPICIOUS_COUNT = 100;
const POLL_INTERVAL_MS = 100;
/** A burst of retained messages has ended after this many polls without one. */
const QUIET_POLLS = 3;
/** How long to wait for messages that are expected, or for a burst that does not end. */
const PATIENT_POLLS = 50;
const PASSES_MAX = 4;
/** Per start of the bridge. A broker may end the bridge's own connection when the second one logs in. */
const ATTEMPTS_MAX = 5;

interface RetainedCheckOptions {
  readonly context: Context;
  readonly bridge: BridgeOptions;
  readonly crossing: Crossing;
  readonly author: Author;
  clientId(): string;
}

interface Occasion {
  /** The bridge's own connection. The check ends with it. */
  readonly main: RemoteConnection;
  readonly filters: readonly string[];
  /** An earlier check did not complete. */
  readonly isDue: boolean;
  /** Stores `isDue`, so that a restart repeats the check. */
  setDue(isDue: boolean): void;
}

export class RetainedCheck {
  view: RetainedCheckView | undefined;
  readonly #options: RetainedCheckOptions;
  /** Remote topics whose current retained message the bridge has handled. Undefined outside of a check. */
  #seen: Set<string> | undefined;
  /** The remote session is new, so a message that the hub already retains may be outdated. */
  #replacesExisting = false;
  /** The remote session was lost, and no check has completed since. */
  #hasMissedUpdates = false;
  #attempts = 0;

  constructor(options: RetainedCheckOptions) {
    this.#options = options;
  }

  get isActive(): boolean {
    return this.#seen !== undefined;
  }

  onSessionLost(): void {
    this.#hasMissedUpdates = true;
  }

  /** Starts noting topics. Call it before subscribing. */
  begin(isSessionNew: boolean): void {
    const { bridge, crossing } = this.#options;
    if (!bridge.retainedCheck || crossing.filters.length === 0 || this.#attempts >= ATTEMPTS_MAX) return;
    this.#seen = new Set();
    this.#replacesExisting = isSessionNew || this.#hasMissedUpdates;
  }

  /** Notes a message that arrived on the bridge's own connection. */
  note({ topic, retain }: Message): void {
    if (
      retain &&
      this.#seen !== undefined &&
      this.#seen.size < this.#options.context.options.retainedCountMax
    )
      this.#seen.add(topic);
  }

  /** Never rejects. */
  async run({ main, filters, isDue, setDue }: Occasion): Promise<void> {
    const seen = this.#seen;
    if (seen === undefined) return;
    const { context, bridge } = this.#options;
    let isNeeded = isDue;
    let remote: RemoteConnection | undefined;
    try {
      isNeeded ||= await this.#waitFor(
        main,
        () => seen.size >= SUSPICIOUS_COUNT,
        () => seen.size,
      );
      if (!isNeeded) {
        this.#hasMissedUpdates = false;
        return;
      }
      setDue(true);
      this.#attempts++;
      this.view = { state: 'checking', recovered: this.view?.recovered ?? 0 };
      // Messages that are still in the broker's queue would be stored twice.
      await this.#waitForQuiet(main, () => seen.size);
      remote = new RemoteConnection(context, bridge);
      main.ended.catch(remote.fail);
      const count = await this.#fetchAll(remote, filters, seen);
      setDue(false);
      this.#hasMissedUpdates = false;
      this.#attempts = 0;
      this.view = { state: 'complete', recovered: this.view.recovered };
      context.hub.log.info('mqtt-bridge-retained-complete', {
        bridge: bridge.name,
        count,
        recovered: this.view.recovered,
      });
      await withDeadline(context.hub.clock, POLL_INTERVAL_MS, remote.disconnect());
    } catch (error) {
      if (!isNeeded) return;
      const reason = describeError(error);
      this.view = { state: 'incomplete', recovered: this.view?.recovered ?? 0, reason };
      context.hub.log.warn('mqtt-bridge-retained-incomplete', { bridge: bridge.name, reason });
    } finally {
      remote?.close();
      if (this.#seen === seen) this.#seen = undefined;
    }
  }

  /** Repeats the listing until one is complete and has nothing new. Returns its length. */
  async #fetchAll(remote: RemoteConnection, filters: readonly string[], seen: Set<string>): Promise<number> {
    const { context, crossing, author, clientId } = this.#options;
    const inbound = new Inbound({ context, crossing, author, remote });
    const { retainedCountMax } = context.options;
    await remote.connect(`${clientId()}-retained`, true);
    let endMarker = seen.values().next().value;
    for (let pass = 1; pass <= PASSES_MAX; pass++) {
      const listed = new Set<string>();
      let newCount = 0;
      let isComplete = true;
      for (const filter of filters) {
        const hasEnded = await this.#list(remote, filter, endMarker, async (message, oversizeBytes) => {
          if (listed.size >= retainedCountMax) throw new Error('There are more than mqtt.retained_count_max');
          listed.add(message.topic);
          if (seen.has(message.topic)) return;
          seen.add(message.topic);
          newCount++;
          if (this.#isMissing(message)) await this.#store(inbound, message, oversizeBytes);
        });
        isComplete &&= hasEnded;
      }
      await inbound.stored();
      if (listed.size === 0 || (isComplete && newCount === 0)) return listed.size;
      if (endMarker !== undefined && listed.has(endMarker) && newCount === 0) break;
      endMarker = listed.values().next().value;
    }
    throw new Error(
      'The broker drops retained messages. Raise its queue limit (max_queued_messages in Mosquitto)',
    );
  }

  #isMissing(message: Message): boolean {
    const { context, crossing } = this.#options;
    if (crossing.isEcho(message)) return false;
    return (
      this.#replacesExisting ||
      context.retained.find(crossing.targetTopic(message.topic))?.entry === undefined
    );
  }

  #store(inbound: Inbound, message: Message, oversizeBytes: number | undefined): Promise<void> {
    this.view = { state: 'checking', recovered: (this.view?.recovered ?? 0) + 1 };
    // It was dropped from a queue, so it was published with at least QoS 1.
    return inbound.receive({ ...message, qos: this.#options.bridge.qos === 0 ? 0 : 1 }, oversizeBytes);
  }

  /** Passes the retained messages of a filter to `handle`. Returns false if the end marker did not follow them. */
  async #list(
    remote: RemoteConnection,
    filter: string,
    endMarker: string | undefined,
    handle: (message: Message, oversizeBytes: number | undefined) => Promise<void>,
  ): Promise<boolean> {
    const topics = endMarker === undefined || endMarker === filter ? [filter] : [filter, endMarker];
    let markersDue = topics.filter(
      (topic) => endMarker !== undefined && matchesFilter(topic, endMarker),
    ).length;
    const received = new Set<string>();
    let busyPolls = 0;
    let isHandling = false;
    remote.onMessage = async (message, oversizeBytes) => {
      // Live messages arrive on the bridge's own connection. With the bridge flag they keep their retain flag.
      if (!message.retain || message.payload.length === 0) return;
      if (message.topic === endMarker) markersDue--;
      isHandling = true;
      await handle(message, oversizeBytes);
      isHandling = false;
      received.add(message.topic);
    };
    const [code = 0] = await remote.subscribe(topics.map((topic) => ({ topic, qos: 0 })));
    if (isFailure(code)) throw new Error(`Cannot subscribe to "${filter}": ${describeReason(code)}`);
    // Time spent on storing counts as progress. Live updates of known topics do not.
    const progress = () => received.size + (isHandling ? ++busyPolls : busyPolls);
    const hasEnded = await this.#waitFor(remote, () => markersDue <= 0, progress);
    await this.#waitForQuiet(remote, progress);
    return hasEnded && endMarker !== undefined;
  }

  /** Returns false if `progress` stops changing before the condition holds. */
  async #waitFor(remote: RemoteConnection, isMet: () => boolean, progress: () => number): Promise<boolean> {
    for (let idlePolls = 0; !isMet(); idlePolls++) {
      if (idlePolls >= PATIENT_POLLS) return false;
      if (await this.#poll(remote, progress)) idlePolls = 0;
    }
    return true;
  }

  async #waitForQuiet(remote: RemoteConnection, progress: () => number): Promise<void> {
    for (let polls = 0, idlePolls = 0; idlePolls < QUIET_POLLS && polls < PATIENT_POLLS; polls++)
      idlePolls = (await this.#poll(remote, progress)) ? 0 : idlePolls + 1;
  }

  /** Returns whether `progress` changed during one interval. Rejects if the connection ends. */
  async #poll(remote: RemoteConnection, progress: () => number): Promise<boolean> {
    const before = progress();
    await Promise.race([remote.ended, delay(this.#options.context.hub.clock, POLL_INTERVAL_MS)]);
    return progress() !== before;
  }
}
