// `__mqtt_births`, which has one partition that every node applies. Its records are derived from committed messages, so
// any node may write them, and a repeated write is harmless.
import type { Hub, StateRecord, StateTable } from '../../../../protocols/port/index.ts';

export const BIRTH_TOPIC = '__mqtt_births';
export const BIRTH_APPEND_METHOD = 'births/append';

const WRITE_TIMEOUT_MS = 5000;

export interface StoredBirth {
  readonly timestampMs: number;
  readonly digest: string;
  /** A Sparkplug payload with only names, aliases and types, in base64. */
  readonly definitions: string;
}

/** The births below `offset` are known. The batch before that offset has this leader epoch. */
export interface Progress {
  readonly offset: number;
  readonly leaderEpoch: number;
  /** Absent if the scan left out the births below a prefix, as 0.11.0 does. */
  readonly hasPrefixes?: true;
}

export type BirthKey = readonly [
  kind: 'birth',
  topicId: string,
  partition: number,
  offset: number,
  mqttTopic: string,
];
export type ProgressKey = readonly [kind: 'progress', topicId: string, partition: number];
export type BirthChange = readonly [BirthKey, StoredBirth | null] | readonly [ProgressKey, Progress | null];

export interface BirthListener {
  onBirth(key: BirthKey, value: StoredBirth | null, stateOffset: number): void;
  onProgress(key: ProgressKey, value: Progress | null): void;
}

export class BirthTable {
  readonly #hub: Hub;
  readonly #listener: BirthListener;
  #opening: Promise<StateTable> | undefined;

  constructor(hub: Hub, listener: BirthListener) {
    this.#hub = hub;
    this.#listener = listener;
  }

  /** Applies every change that was acknowledged before the call. Rejects if the table cannot be read. */
  async sync(): Promise<void> {
    const { cluster, topics } = this.#hub;
    if (topics.get(BIRTH_TOPIC) === undefined) await cluster.sync();
    const partition = topics.partition(BIRTH_TOPIC, 0);
    if (partition === undefined) return;
    const table = await this.#open();
    if (cluster.multiNode === undefined && table.stateOf(0) === 'serving') return;
    const endOffset = await cluster.multiNode?.dataPlane.commitTail(partition);
    if (endOffset === undefined || !(await table.whenApplied?.(0, endOffset)))
      throw new Error(`${BIRTH_TOPIC} cannot be read`);
  }

  async read(stateOffset: number): Promise<Buffer | undefined> {
    const value = (await (await this.#open()).read(0, stateOffset))?.value;
    return value
      ? Buffer.from((JSON.parse(value.toString()) as StoredBirth).definitions, 'base64')
      : undefined;
  }

  /** Creates the table if needed. Rejects unless the changes are committed and applied. */
  async write(changes: readonly BirthChange[]): Promise<void> {
    if (changes.length === 0) return;
    await this.#open();
    const { cluster, topics } = this.#hub;
    const dataPlane = cluster.multiNode?.dataPlane;
    const records = changes.map(([key, value]) => ({
      key: Buffer.from(JSON.stringify(key)),
      value: value && Buffer.from(JSON.stringify(value)),
    }));
    const reply = await (dataPlane === undefined
      ? this.append(records)
      : dataPlane.askLeader(
          topics.partition(BIRTH_TOPIC, 0)!,
          BIRTH_APPEND_METHOD,
          () => records,
          WRITE_TIMEOUT_MS,
        ));
    if (reply !== true) throw new Error(`${BIRTH_TOPIC} cannot be written: ${reply ?? 'it has no leader'}`);
    await this.sync();
  }

  /** Returns true, an error message, or undefined if this node is not the leader. */
  async append(records: readonly StateRecord[]): Promise<true | string | undefined> {
    const rejection = await (await this.#open()).write(0, records);
    return rejection?.refused === 'not-leader' ? undefined : (rejection?.message ?? true);
  }

  #open(): Promise<StateTable> {
    this.#opening ??= this.#hub
      .stateTable({
        topic: BIRTH_TOPIC,
        partitions: 1,
        isMirrored: true,
        apply: (_partition, keyBytes, valueBytes, offset) => {
          const key: BirthKey | ProgressKey = JSON.parse(keyBytes.toString());
          const value = valueBytes && JSON.parse(valueBytes.toString());
          if (key[0] === 'birth') this.#listener.onBirth(key, value, offset);
          else if (key[0] === 'progress') this.#listener.onProgress(key, value);
        },
      })
      .catch((error: unknown) => {
        this.#opening = undefined;
        throw error;
      });
    return this.#opening;
  }
}
