// Takes backups of a running hub, one at a time.
import type { SnapshotFile } from '../../storage/backup/index.ts';
import type { LogStore, MetaStore } from '../../storage/index.ts';
import type { LocalHub } from '../hub/hub.ts';
import { type BackupDescription, BackupError, withFormat } from './format.ts';
import { currentLogs, describeHub } from './local-hub.ts';
import { withOutputNames } from './outputs.ts';

/** A whole cluster at one instant, in the form of a single node. */
export interface Snapshot {
  readonly description: BackupDescription;
  files(): AsyncIterable<SnapshotFile>;
  release(): Promise<void>;
}

type TakeSnapshot = (signal: AbortSignal) => Promise<Snapshot>;

/** Consumes an archive. It must settle soon after `stopping` is aborted. */
type SendArchive = (archive: AsyncIterable<Buffer>, stopping: AbortSignal) => Promise<void>;

export class Backups {
  /** The names of the hub's outputs, for the next archive. */
  outputs: readonly string[] = [];
  readonly #hub: LocalHub;
  readonly #store: LogStore;
  readonly #metaStore: MetaStore;
  readonly #takeCluster: TakeSnapshot | undefined;
  readonly #stopping = new AbortController();
  #running: Promise<void> | undefined;

  constructor(hub: LocalHub, store: LogStore, metaStore: MetaStore, takeCluster?: TakeSnapshot) {
    this.#takeCluster = takeCluster;
    this.#hub = hub;
    this.#store = store;
    this.#metaStore = metaStore;
  }

  /** Takes a snapshot and keeps it until `send` settles. @throws BackupError, StorageError */
  async run(send: SendArchive): Promise<void> {
    if (this.#running !== undefined) throw new BackupError('busy', 'another backup is in progress');
    this.#running = this.#run(send).finally(() => {
      this.#running = undefined;
    });
    await this.#running;
  }

  /** Cancels the backup in progress. */
  async close(): Promise<void> {
    this.#stopping.abort();
    await this.#running?.catch(() => {}); // reported to the caller of `run`
  }

  async #run(send: SendArchive): Promise<void> {
    const { StoreSnapshot } = await import('../../storage/backup/index.ts');
    const { writeArchive } = await import('./archive.ts');
    const { signal } = this.#stopping;
    if (this.#takeCluster !== undefined) {
      const { description, files, release } = await this.#takeCluster(signal);
      return send(writeArchive(withOutputNames(description, this.outputs), files()), signal).finally(release);
    }
    const snapshot = new StoreSnapshot(this.#store, this.#hub.random.uuid());
    try {
      const description = await snapshot.take(
        () => currentLogs(this.#hub),
        async () => withFormat(snapshot.features, await describeHub(this.#hub, this.#store, this.#metaStore)),
        signal,
      );
      await send(writeArchive(withOutputNames(description, this.outputs), snapshot.files()), signal);
    } finally {
      await snapshot.release();
    }
  }
}
