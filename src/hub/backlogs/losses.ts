// Keeps the losses of bridges and sinks in the MetaStore, which also takes writes while the disk is at its reserve.
import type { Clock, ForwarderName, LossCounts, Losses, Timer } from '../../../protocols/port/index.ts';
import { CoalescedWork } from '../../../storage/base/coalesced-work.ts';
import type { MetaStore } from '../../../storage/index.ts';
import { StoredMap } from '../stored-map.ts';

export const LOSSES_PREFIX = 'losses/';
/** A first loss is stored at once. A crash can forget the further ones of this period. */
const WRITE_PAUSE_MS = 5000;
const FORWARDERS_MAX = 10_000;

export const forwarderKey = ({ kind, name }: ForwarderName): string => `${kind}/${name}`;

type Counts = Record<string, number>;

export class StoredLosses implements Losses {
  #stored: StoredMap<LossCounts> | undefined;
  #clock: Clock | undefined;
  /** The differences that no write has taken yet, by {@link forwarderKey}. */
  #unstored = new Map<string, Counts>();
  /** The values of the write in progress. */
  readonly #writing = new Map<string, LossCounts>();
  readonly #storing = new CoalescedWork(() => this.#write());
  #pause: Timer | undefined;

  /** @throws StorageError */
  async open(metaStore: MetaStore, clock: Clock): Promise<void> {
    this.#stored = await StoredMap.open({
      metaStore,
      prefix: LOSSES_PREFIX,
      entriesMax: FORWARDERS_MAX,
      parse,
    });
    this.#clock = clock;
  }

  of(forwarder: ForwarderName): LossCounts {
    return this.#current(forwarderKey(forwarder));
  }

  add(forwarder: ForwarderName, counts: LossCounts): void {
    this.#note(forwarderKey(forwarder), counts, 1);
  }

  dismiss(forwarder: ForwarderName, counts: LossCounts): void {
    this.#note(forwarderKey(forwarder), counts, -1);
  }

  store(): Promise<void> {
    return this.#storing.run();
  }

  close(): void {
    this.#clock = undefined;
    this.#pause?.cancel();
    this.#stored?.close();
  }

  #current(key: string): LossCounts {
    const counts: Counts = { ...(this.#writing.get(key) ?? this.#stored?.entries.get(key)) };
    addTo(counts, this.#unstored.get(key) ?? {}, 1);
    return Object.fromEntries(
      Object.entries(counts).filter(
        ([cause, count]) => count > 0 || (count < 0 && ['offline', 'uncertain'].includes(cause)),
      ),
    );
  }

  #note(key: string, counts: LossCounts, sign: 1 | -1): void {
    if (!Object.values(counts).some(Boolean)) return;
    addTo(
      this.#unstored.getOrInsertComputed(key, () => ({})),
      counts,
      sign,
    );
    this.#storeInBackground();
  }

  #storeInBackground(): void {
    if (this.#pause !== undefined || this.#clock === undefined || this.#unstored.size === 0) return;
    this.#pause = this.#clock.setTimer(WRITE_PAUSE_MS, () => {
      this.#pause = undefined;
      this.#storeInBackground();
    });
    this.store().catch(() => {}); // retried after the pause
  }

  async #write(): Promise<void> {
    if (this.#unstored.size === 0) return;
    let taken = new Map<string, Counts>();
    const failure = await this.#stored!.update(() => {
      for (const key of this.#unstored.keys()) this.#writing.set(key, this.#current(key));
      [taken, this.#unstored] = [this.#unstored, taken];
      return new Map(
        Array.from(this.#writing, ([key, counts]) => [
          key,
          Object.keys(counts).length > 0 ? counts : undefined,
        ]),
      );
    }).catch((error: Error) => error);
    this.#writing.clear();
    if (failure === undefined) return;
    for (const [key, counts] of taken) this.#note(key, counts, 1);
    throw new Error(`The losses cannot be stored: ${failure.message}`);
  }
}

function addTo(total: Counts, counts: LossCounts, sign: 1 | -1): void {
  for (const cause in counts) total[cause] = (total[cause] ?? 0) + sign * (counts as Counts)[cause]!;
}

function parse(stored: unknown): LossCounts {
  if (!Object.values(stored as object).every(Number.isSafeInteger))
    throw new Error('A count is not an integer');
  return stored as LossCounts;
}
