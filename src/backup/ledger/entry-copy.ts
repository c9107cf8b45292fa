// Keeps the target's copy of the assignments and erasures up to date.
import type { MetaWatch } from '../../../storage/index.ts';
import { LEDGER_PREFIX, UNCONFIRMED_KEY } from '../../security/ledger.ts';
import { type Ledger, type LedgerCopy, ledgerPrefix, mergeInto, readLedger, writeLedger } from './objects.ts';
import type { CopyEnvironment, LedgerPart } from './part.ts';

export class EntryCopy implements LedgerPart {
  readonly #environment: CopyEnvironment;
  readonly #entries: Ledger = new Map();
  #watch: MetaWatch | undefined;
  #known: Omit<LedgerCopy, 'unreadable'> | undefined;
  #changeCount = 0;
  #storedCount = 0;

  constructor(environment: CopyEnvironment) {
    this.#environment = environment;
  }

  get isUsed(): boolean {
    return this.#entries.size > 0;
  }

  get pending(): string | undefined {
    return this.#storedCount < this.#changeCount ? 'assignments and erasures' : undefined;
  }

  async update(rereads: boolean): Promise<void> {
    await this.#follow();
    if (!this.isUsed || (this.pending === undefined && !rereads)) return;
    if (rereads) this.#known = undefined;
    const count = this.#changeCount;
    if (await this.#copy()) this.#storedCount = count;
  }

  close(): void {
    this.#watch?.close();
  }

  async #follow(): Promise<void> {
    const { metaStore, onChange } = this.#environment;
    const apply = (changes: readonly { readonly key: string; readonly value: unknown }[]): boolean => {
      const count = mergeInto(
        this.#entries,
        changes.flatMap(({ key, value }) => (value === undefined ? [] : [[key, value as { atMs: number }]])),
      );
      this.#changeCount += count;
      return count > 0;
    };
    while (this.#watch === undefined) {
      const revision = await metaStore.revision();
      apply(await metaStore.list(LEDGER_PREFIX));
      const watch = metaStore.watch(LEDGER_PREFIX, revision, (changes) => {
        if (apply(changes)) onChange();
      });
      if (watch !== 'compacted') this.#watch = watch;
    }
  }

  /** Resolves with false if the copy has to wait for a confirmation. */
  async #copy(): Promise<boolean> {
    const { metaStore, clusterId, random } = this.#environment;
    const repository = this.#environment.repository();
    const { entries, keys, unreadable } = await readLedger(repository, clusterId, this.#known);
    if (mergeInto(entries, this.#entries) === 0 && unreadable.size === 0) {
      this.#known = { entries, keys };
      return true;
    }
    // Until its assignments are confirmed, a hub must not make a lost or damaged copy look complete.
    const isDoubtful = keys.length === 0 || unreadable.size > 0;
    if (isDoubtful && (await metaStore.get(UNCONFIRMED_KEY)) !== undefined) return false;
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
    return true;
  }
}
