// The features of format version 5 that a data directory uses. `node.json` lists them, so that older releases refuse it.
import { assert } from '../base/assert.ts';

export const FORMAT_FEATURES = ['compression', 'volumes'] as const;

export type FormatFeature = (typeof FORMAT_FEATURES)[number];

export class FormatFeatures {
  readonly #isAllowed: () => boolean;
  readonly #writeNodeFile: () => Promise<void>;
  readonly #listed: Set<FormatFeature>;
  /** The writes that made each feature durable, or are about to. */
  readonly #writes = new Map<FormatFeature, Promise<void>>();

  /** @param writeNodeFile durably records {@link listed} */
  constructor(
    stored: readonly FormatFeature[],
    isAllowed: () => boolean,
    writeNodeFile: () => Promise<void>,
  ) {
    this.#listed = new Set(stored);
    this.#isAllowed = isAllowed;
    this.#writeNodeFile = writeNodeFile;
  }

  /** False in a cluster until `polylog cluster upgrade`. */
  get isAllowed(): boolean {
    return this.#isAllowed();
  }

  get listed(): readonly FormatFeature[] {
    return [...this.#listed];
  }

  /** Resolves once `node.json` durably lists the feature. Await it before creating any file that needs the feature. */
  require(feature: FormatFeature): Promise<void> {
    assert(this.isAllowed || this.#listed.has(feature), `the cluster's feature level allows ${feature}`);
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
