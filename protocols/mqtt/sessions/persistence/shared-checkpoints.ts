// The cursor checkpoints of one state partition. Each is stored once, and deleted when no session refers to it.
import type { AppendRejected, StateRecord } from '../../../port/index.ts';
import { idOfKey, RECORD_KIND, recordKey } from '../state-records/session-records.ts';

/** Deletions accompany other writes. A write adds at most one checkpoint, so they keep up. */
const DELETIONS_PER_WRITE = 16;

interface Checkpoint {
  readonly id: string;
  /** −1 unless the record is committed. */
  offset: number;
  /** Sessions, and writes in flight. */
  references: number;
  /** The last append for this ID, while it is in flight. */
  pending: StateRecord | undefined;
}

type WriteResult = Promise<undefined | AppendRejected>;

export class SharedCheckpoints {
  readonly #byId = new Map<string, Checkpoint>();
  readonly #byClientId = new Map<string, Checkpoint>();
  readonly #unused = new Set<Checkpoint>();

  /** Returns −1 if the checkpoint is missing. */
  offsetOf(id: string): number {
    return this.#byId.get(id)?.offset ?? -1;
  }

  applyCheckpoint(id: string, value: Buffer | null, offset: number): void {
    const checkpoint = this.#getOrCreate(id);
    checkpoint.offset = value === null ? -1 : offset;
    this.#count(checkpoint, 0);
  }

  /** @param id the checkpoint in the session's delivery record, if any */
  applyReference(clientId: string, id: string | undefined): void {
    const previous = this.#byClientId.get(clientId);
    if (previous?.id === id) return;
    if (previous !== undefined) this.#count(previous, -1);
    if (id === undefined) {
      this.#byClientId.delete(clientId);
      return;
    }
    const checkpoint = this.#getOrCreate(id);
    this.#byClientId.set(clientId, checkpoint);
    this.#count(checkpoint, 1);
  }

  /** Appends a session's records, without a checkpoint that the log already has, and with the deletions that are due. */
  write(
    records: readonly StateRecord[],
    append: (batch: readonly StateRecord[]) => WriteResult,
  ): WriteResult {
    const offered = records.find(({ key }) => key[0] === RECORD_KIND.CHECKPOINT);
    if (records.length === 0 || (offered === undefined && this.#unused.size === 0)) return append(records);
    const batch = records.filter((record) => record !== offered);
    const held: Checkpoint[] = [];
    const hold = (checkpoint: Checkpoint, record: StateRecord | undefined): void => {
      held.push(checkpoint);
      this.#count(checkpoint, 1);
      if (record === undefined) return;
      checkpoint.pending = record;
      batch.push(record);
    };
    if (offered !== undefined) {
      const checkpoint = this.#getOrCreate(idOfKey(offered.key));
      const isInLog = checkpoint.pending ? checkpoint.pending.value !== null : checkpoint.offset >= 0;
      hold(checkpoint, isInLog ? undefined : offered);
    }
    for (const checkpoint of this.#unused) {
      if (held.length >= DELETIONS_PER_WRITE) break;
      hold(checkpoint, { key: recordKey(RECORD_KIND.CHECKPOINT, checkpoint.id), value: null });
    }
    let written = append(batch);
    // The session relies on another write for its checkpoint, and that write can fail.
    if (offered !== undefined && held[0]!.pending !== undefined && !batch.includes(offered))
      written = written.then((failure) => failure ?? (held[0]!.offset < 0 ? append([offered]) : undefined));
    return written.finally(() => {
      for (const checkpoint of held) {
        if (checkpoint.pending && batch.includes(checkpoint.pending)) checkpoint.pending = undefined;
        this.#count(checkpoint, -1);
      }
    });
  }

  #getOrCreate(id: string): Checkpoint {
    return this.#byId.getOrInsertComputed(id, () => ({ id, offset: -1, references: 0, pending: undefined }));
  }

  #count(checkpoint: Checkpoint, change: number): void {
    checkpoint.references += change;
    this.#unused.delete(checkpoint);
    if (checkpoint.references > 0) return;
    if (checkpoint.offset < 0) this.#byId.delete(checkpoint.id);
    else this.#unused.add(checkpoint);
  }
}
