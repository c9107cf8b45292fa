// Reads and writes replicas.json, which holds the high watermarks of all replicas of a node. It is outside the topic
// directories, so it also shows when a log has gone missing or become shorter.
import { dirname, join } from 'node:path';
import { CoalescedWork } from '../base/coalesced-work.ts';
import { REPLICAS_FILE } from '../files/file-names.ts';
import type { FileSystem } from '../files/file-system.ts';
import {
  asFields,
  CorruptFileError,
  isOffset,
  readJsonFile,
  repairCommand,
  writeJsonFile,
} from '../files/metadata-file.ts';
import type { LogStore } from '../log-store.ts';

export interface ReplicaCheckpointEntry {
  /** Records below this offset were committed and flushed. */
  readonly highWatermark: number;
  /** Stands in for a lost manifest. A stored file can lack it. */
  readonly logStartOffset?: number | undefined;
  /** Set while the replica may acknowledge unflushed records: the operating system's boot ID, or '' if unknown. */
  readonly unflushedInBoot?: string | undefined;
}

export class ReplicaCheckpoint {
  readonly #fileSystem: FileSystem;
  readonly #path: string;
  /** By log ID. */
  readonly #entries = new Map<number, ReplicaCheckpointEntry>();
  readonly #writes = new CoalescedWork(() => this.#write());
  #version = 0;
  #savedVersion = 0;
  #loading: Promise<void> | undefined;

  constructor(store: LogStore) {
    this.#fileSystem = store.context.fileSystem;
    this.#path = join(store.directory, REPLICAS_FILE);
  }

  /** Reads the file once. Must finish before any other call. @throws StorageError format, or a file system error */
  load(): Promise<void> {
    this.#loading ??= this.#read();
    return this.#loading;
  }

  get(logId: number): ReplicaCheckpointEntry | undefined {
    return this.#entries.get(logId);
  }

  set(logId: number, entry: ReplicaCheckpointEntry): void {
    const previous = this.#entries.get(logId);
    if (
      previous?.highWatermark === entry.highWatermark &&
      previous.logStartOffset === entry.logStartOffset &&
      previous.unflushedInBoot === entry.unflushedInBoot
    )
      return;
    this.#entries.set(logId, entry);
    this.#version++;
  }

  delete(logId: number): void {
    if (this.#entries.delete(logId)) this.#version++;
  }

  logIds(): readonly number[] {
    return [...this.#entries.keys()];
  }

  /** Makes all changes durable. Concurrent calls share a write. */
  save(): Promise<void> {
    return this.#writes.run();
  }

  async #write(): Promise<void> {
    const version = this.#version;
    if (version === this.#savedVersion) return;
    await writeJsonFile(this.#fileSystem, this.#path, { logs: Object.fromEntries(this.#entries) });
    this.#savedVersion = version;
  }

  async #read(): Promise<void> {
    const content = await readJsonFile(this.#fileSystem, this.#path);
    if (content === undefined) return;
    const logs = asFields(asFields(content)?.['logs']);
    if (logs === undefined) throw this.#corrupt();
    for (const [logId, entry] of Object.entries(logs)) {
      const { highWatermark, logStartOffset, unflushedInBoot } = asFields(entry) ?? {};
      if (!isOffset(highWatermark)) throw this.#corrupt();
      this.#entries.set(Number(logId), {
        highWatermark,
        logStartOffset: isOffset(logStartOffset) ? logStartOffset : undefined,
        unflushedInBoot: unflushedInBoot?.toString(),
      });
    }
  }

  #corrupt(): CorruptFileError {
    return new CorruptFileError(
      `${this.#path} is corrupt; start with an empty data directory or, if the logs are intact, run ${repairCommand(dirname(this.#path))}`,
    );
  }
}
