// Copies the ledger to the target after each change. Every node with a target does so, so a node's loss delays nothing.
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import type { Clock, MetaStore, MetaWatch, Random, Timer } from '../../../storage/index.ts';
import { LEDGER_PREFIX, UNCONFIRMED_KEY } from '../../security/ledger.ts';
import type { Repository } from '../points/repository.ts';
import { type Ledger, type LedgerCopy, ledgerPrefix, mergeInto, readLedger, writeLedger } from './objects.ts';

const RETRY_MS = 5000;
/** The copy is read again this often, and written again if it is damaged or lost. */
const CHECK_MS = 3_600_000;

export interface LedgerEnvironment {
  readonly metaStore: MetaStore;
  readonly clusterId: string;
  readonly clock: Clock;
  readonly random: Random;
  /** Called only once the ledger has an entry. */
  openRepository(signal: AbortSignal): Repository;
  /** Called after each attempt, with the reason if it has failed. */
  onOutcome(error: string | undefined): void;
}

export class LedgerWriter {
  readonly #environment: LedgerEnvironment;
  readonly #stopping = new AbortController();
  readonly #attempts = new CoalescedWork(() => this.#attempt());
  readonly #entries: Ledger = new Map();
  #watch: MetaWatch | undefined;
  #repository: Repository | undefined;
  #known: Omit<LedgerCopy, 'unreadable'> | undefined;
  #timer: Timer | undefined;

  constructor(environment: LedgerEnvironment) {
    this.#environment = environment;
    void this.store();
  }

  /** Resolves with whether the copy has every change so far. Never rejects. */
  store(): Promise<boolean> {
    return this.#attempts.run();
  }

  async close(): Promise<void> {
    this.#stopping.abort();
    await this.store();
    this.#watch?.close();
    await this.#repository?.target.close();
  }

  async #attempt(): Promise<boolean> {
    const { clock, onOutcome } = this.#environment;
    const { signal } = this.#stopping;
    this.#timer?.cancel();
    if (signal.aborted) return false;
    const error = await this.#copy().catch((cause: Error) => cause.message);
    if (signal.aborted) return false;
    if (error === undefined && this.#entries.size === 0) return true;
    if (this.#entries.size > 0) onOutcome(error);
    this.#timer = clock.setTimer(error === undefined ? CHECK_MS : RETRY_MS, () => {
      this.#known = undefined;
      void this.store();
    });
    return error === undefined;
  }

  async #follow(): Promise<void> {
    const { metaStore } = this.#environment;
    const apply = (changes: readonly { readonly key: string; readonly value: unknown }[]) =>
      mergeInto(
        this.#entries,
        changes.flatMap(({ key, value }) => (value === undefined ? [] : [[key, value as { atMs: number }]])),
      );
    while (this.#watch === undefined) {
      const revision = await metaStore.revision();
      apply(await metaStore.list(LEDGER_PREFIX));
      const watch = metaStore.watch(LEDGER_PREFIX, revision, (changes) => {
        if (apply(changes) > 0) void this.store();
      });
      if (watch !== 'compacted') this.#watch = watch;
    }
  }

  async #copy(): Promise<undefined> {
    const { metaStore, clusterId, random, openRepository } = this.#environment;
    await this.#follow();
    if (this.#entries.size === 0) return;
    this.#repository ??= openRepository(this.#stopping.signal);
    const repository = this.#repository;
    const { entries, keys, unreadable } = await readLedger(repository, clusterId, this.#known);
    if (mergeInto(entries, this.#entries) === 0 && unreadable.size === 0) {
      this.#known = { entries, keys };
      return;
    }
    // Until its assignments are confirmed, a hub must not make a lost or damaged copy look complete.
    const isDoubtful = keys.length === 0 || unreadable.size > 0;
    if (isDoubtful && (await metaStore.get(UNCONFIRMED_KEY)) !== undefined) return;
    const key = ledgerPrefix(clusterId) + random.uuid();
    await writeLedger(repository, key, entries);
    const obsolete = [...unreadable].flatMap(([name, { code }]) => (code === 'format' ? [] : name));
    const kept: string[] = [];
    // A target may forbid deletions. Pruning reports that.
    for (const name of [...keys, ...obsolete])
      await repository.target
        .delete(name, repository.signal)
        .catch(() => keys.includes(name) && kept.push(name));
    this.#known = { entries, keys: [key, ...kept] };
  }
}
