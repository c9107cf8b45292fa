// Keeps the registry's state in step with `__mqtt_schemas`, which has one partition that every node applies.
//
// Any node plans a change from its own copy. The partition's leader appends the batch only if no other came first, and
// otherwise the node catches up and plans again. Changes are therefore serial, and a repeated request appends nothing.

import type { Hub, StateRecord, StateTable } from '../../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../../storage/base/coalesced-work.ts';
import { Semaphore } from '../../../../storage/base/semaphore.ts';
import { delay, withDeadline } from '../../../../storage/base/timeout.ts';
import { RegistryError } from './errors.ts';
import { ID_MAX } from './limits.ts';
import { type Change, decodeChange, encodeChange, isKind, SCHEMA_TOPIC } from './records.ts';
import { RegistryState } from './state.ts';

const CATCH_UP_TIMEOUT_MS = 3000;
const WRITE_TIMEOUT_MS = 15_000;
const RETRY_MS = 100;

export interface AppendRequest {
  /** The sequence of the state from which the records were planned. */
  readonly sequence: number;
  readonly records: readonly StateRecord[];
}

export type AppendReply = 'appended' | 'conflict' | { readonly failure: string };

export interface Plan<Result> {
  readonly changes: readonly Change[];
  readonly result: Result;
}

/** Sends a batch to the leader's {@link RegistryStore.append}. Undefined if the outcome is unknown. */
type SendToLeader = (request: AppendRequest, timeoutMs: number) => Promise<AppendReply | undefined>;

export class RegistryStore {
  #state = new RegistryState();
  readonly #hub: Hub;
  readonly #onChange: () => void;
  readonly #sendToLeader: SendToLeader;
  readonly #catchUps = new CoalescedWork(() => this.#readToEnd());
  readonly #planning = new Semaphore(1);
  readonly #appending = new Semaphore(1);
  #opening: Promise<StateTable> | undefined;
  #table: StateTable | undefined;
  /** The batch that this node is writing. */
  #pending: { readonly token: string; isApplied: boolean } | undefined;
  /** The offset after the last record applied. */
  #endOffset = 0;
  #hasLoaded = false;
  #isClosed = false;

  constructor(hub: Hub, appendMethod: string, onChange: () => void) {
    this.#hub = hub;
    this.#onChange = onChange;
    const dataPlane = hub.cluster.multiNode?.dataPlane;
    this.#sendToLeader = (request, timeoutMs) =>
      dataPlane === undefined
        ? this.append(request)
        : dataPlane.askLeader(hub.topics.partition(SCHEMA_TOPIC, 0)!, appendMethod, () => request, timeoutMs);
    hub.topics.onChange(({ topic }) => {
      if (topic.name === SCHEMA_TOPIC) void this.catchUp();
    });
  }

  get state(): RegistryState {
    return this.#state;
  }

  /** Whether the state has been complete at some time. In a cluster it may have fallen behind since. */
  get hasLoaded(): boolean {
    return this.#hasLoaded;
  }

  /** Waits until the state has every change that was acknowledged before the call. Never rejects. */
  async catchUp(timeoutMs = CATCH_UP_TIMEOUT_MS): Promise<boolean> {
    const { clock } = this.#hub;
    const deadlineMs = clock.monotonic() + timeoutMs;
    while (!this.#isClosed && clock.monotonic() < deadlineMs) {
      const remainingMs = Math.max(1, deadlineMs - clock.monotonic());
      if ((await withDeadline(clock, remainingMs, this.#catchUps.run())) === true) return true;
      await delay(clock, RETRY_MS);
    }
    return false;
  }

  /**
   * Plans a change from the current state and commits it as one batch. `plan` may run several times.
   * @throws RegistryError, or the error of `plan`
   */
  change<Result>(plan: (state: RegistryState) => Plan<Result>): Promise<Result> {
    const deadlineMs = this.#hub.clock.monotonic() + WRITE_TIMEOUT_MS;
    return this.#planning.run(async () => {
      const pending = { token: this.#hub.random.uuid(), isApplied: false };
      this.#pending = pending;
      const remainingMs = () => deadlineMs - this.#hub.clock.monotonic();
      let isCurrent = await this.catchUp(remainingMs());
      while (isCurrent) {
        this.#reserveRestoredIds();
        const { changes, result } = plan(this.#state);
        if (changes.length === 0) return result;
        const request = this.#batchOf(changes, pending.token);
        await this.#create();
        const reply = await this.#sendToLeader(request, remainingMs());
        if (typeof reply === 'object')
          throw new RegistryError('storage', `The change could not be stored: ${reply.failure}`);
        if (reply === undefined) await delay(this.#hub.clock, RETRY_MS);
        isCurrent = await this.catchUp(remainingMs());
        if (reply === 'appended' || pending.isApplied) return result;
      }
      throw new RegistryError(
        'timeout',
        `The leader of ${SCHEMA_TOPIC} did not confirm the change in time. It may still take effect; retry.`,
      );
    });
  }

  /** On the leader, appends a batch unless another came first. Undefined if this node cannot decide that now. */
  append({ sequence, records }: AppendRequest): Promise<AppendReply | undefined> {
    return this.#appending.run(async () => {
      // An earlier batch whose write failed may still commit.
      if (!(await this.#catchUps.run())) return undefined;
      if (sequence !== this.#state.head.sequence) return 'conflict';
      if (this.#table === undefined) return undefined;
      const rejection = await this.#table.write(0, records);
      if (rejection === undefined) return 'appended';
      return rejection.refused === 'not-leader' ? undefined : { failure: rejection.message };
    });
  }

  close(): void {
    this.#isClosed = true;
  }

  #batchOf(changes: readonly Change[], token: string): AppendRequest {
    const { sequence, lastId, skipped } = this.#state.head;
    const ids = changes.flatMap((change) => {
      if (isKind(change, 'head')) return change.value.lastId;
      return isKind(change, 'schema') ? change.key[1] : [];
    });
    const value = { sequence: sequence + 1, lastId: Math.max(lastId, ...ids), skipped, token };
    // Only a batch's last record is a head.
    const others = changes.filter((change) => !isKind(change, 'head'));
    return { sequence, records: [...others, { key: ['head'], value } as const].map(encodeChange) };
  }

  async #create(): Promise<void> {
    if (this.#table !== undefined) return;
    try {
      await this.#open();
    } catch (error) {
      throw new RegistryError('storage', `The registry cannot be opened: ${(error as Error).message}`);
    }
  }

  #open(): Promise<StateTable> {
    this.#opening ??= this.#hub
      .stateTable({
        topic: SCHEMA_TOPIC,
        partitions: 1,
        isMirrored: true,
        apply: (_partition, key, value, offset) => {
          this.#endOffset = offset + 1;
          this.#apply(decodeChange(key, value));
        },
        onState: (_partition, state) => {
          if (state === 'gone') this.#state = new RegistryState();
          if (state === 'loading') this.#endOffset = 0;
          if (state === 'serving') this.#reserveLostIds();
          this.#setLoaded(state === 'serving');
        },
      })
      .then(
        (table) => (this.#table = table),
        (error: unknown) => {
          this.#opening = undefined;
          throw error;
        },
      );
    return this.#opening;
  }

  #apply(change: Change): void {
    this.#state.apply(change);
    if (!isKind(change, 'head')) return;
    if (change.value.token === this.#pending?.token) this.#pending.isApplied = true;
    if (this.#hasLoaded) this.#onChange();
  }

  /**
   * The log ends with a head, unless replay has skipped damage there. Each lost record may have been a schema, whose ID
   * must not be reused: its records would be decoded with the wrong schema.
   */
  #reserveLostIds(): void {
    const { cluster, topics } = this.#hub;
    // A mirror can be behind the high watermark without any damage.
    if (cluster.multiNode !== undefined) return;
    const lostCount = topics.partition(SCHEMA_TOPIC, 0)!.highWatermark - this.#endOffset;
    const { head } = this.#state;
    if (lostCount > 0)
      this.#state.apply({ key: ['head'], value: { ...head, lastId: head.lastId + lostCount } });
  }

  /** Clients may have cached the IDs of schemas that were registered after the backup. The next head stores the result. */
  #reserveRestoredIds(): void {
    const { head } = this.#state;
    const { lastId, skipped: applied = 0 } = head;
    const skipped = this.#hub.settings.restore?.skipped ?? applied;
    if (skipped === applied) return;
    // The total starts again if the metadata was rebuilt.
    const count = Math.min(
      skipped > applied ? skipped - applied : skipped,
      Math.floor((ID_MAX - lastId) / 2),
    );
    this.#state.apply({ key: ['head'], value: { ...head, lastId: lastId + count, skipped } });
  }

  #setLoaded(hasLoaded: boolean): void {
    if (hasLoaded === this.#hasLoaded) return;
    this.#hasLoaded = hasLoaded;
    this.#onChange();
  }

  async #readToEnd(): Promise<boolean> {
    const { cluster, topics, log } = this.#hub;
    const exists = () => topics.get(SCHEMA_TOPIC) !== undefined;
    const isSynced = exists() || (await cluster.sync());
    if (this.#isClosed) return false;
    if (!exists()) {
      // Without etcd, the cached metadata still shows that the registry was empty.
      this.#setLoaded(true);
      return isSynced;
    }
    try {
      const table = await this.#open();
      if (cluster.multiNode === undefined) return table.stateOf(0) === 'serving';
      const endOffset = await cluster.multiNode.dataPlane.commitTail(topics.partition(SCHEMA_TOPIC, 0)!);
      if (endOffset === undefined || !(await table.whenApplied?.(0, endOffset))) return false;
      this.#setLoaded(true);
      return true;
    } catch (error) {
      log.error('state-not-loaded', { table: SCHEMA_TOPIC, error });
      return false;
    }
  }
}
