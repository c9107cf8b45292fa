// The format features that a data directory uses. `node.json` lists them, so that a release without one refuses it.

/** A single node lists these at its start, whether it uses them or not. That keeps out the releases before 0.12.0. */
export const UNTRACKED_FEATURES = [
  'customer-names',
  'deferred-queues',
  'sink-dead-letters',
  'aedes-expiries',
  'picked-dead-letters',
] as const;

export const FORMAT_FEATURES = [
  'compression',
  'volumes',
  'merged-epochs',
  'trial',
  'erasure',
  'customers',
  ...UNTRACKED_FEATURES,
] as const;

export type FormatFeature = (typeof FORMAT_FEATURES)[number];

export class FormatFeatures {
  readonly #writeNodeFile: () => Promise<void>;
  readonly #listed: Set<FormatFeature>;
  /** The writes that made each feature durable, or are about to. */
  readonly #writes = new Map<FormatFeature, Promise<void>>();

  /** @param writeNodeFile durably records {@link listed} */
  constructor(stored: readonly FormatFeature[], writeNodeFile: () => Promise<void>) {
    this.#listed = new Set(stored);
    this.#writeNodeFile = writeNodeFile;
  }

  get listed(): readonly FormatFeature[] {
    return [...this.#listed];
  }

  /** Resolves once `node.json` durably lists the feature. Await it before creating any file that needs the feature. */
  require(feature: FormatFeature): Promise<void> {
    let write = this.#writes.get(feature);
    if (write === undefined) {
      this.#listed.add(feature);
      write = this.#writeNodeFile();
      this.#writes.set(feature, write);
      write.catch(() => this.#writes.delete(feature));
    }
    return write;
  }
}
