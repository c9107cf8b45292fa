// Looks up the API of a request by key and version.

import type { Api } from '../api.ts';

export class ApiIndex {
  /** Handlers by API key. Most keys have one handler for all versions. */
  readonly #byKey = new Map<number, Api[]>();

  constructor(apis: readonly Api[]) {
    for (const api of apis) this.#byKey.set(api.key, [...(this.#byKey.get(api.key) ?? []), api]);
    for (const [key, handlers] of this.#byKey) {
      const { handleUnsupportedVersion } = handlers[0] ?? {};
      // The fallback goes last, so it matches only unsupported versions.
      if (handlers[0] !== undefined && handleUnsupportedVersion !== undefined) {
        const anyVersion = { min: -0x8000, max: 0x7fff };
        const fallback: Api = {
          ...handlers[0],
          ...anyVersion,
          handle: (_reader, call) => handleUnsupportedVersion(call),
        };
        this.#byKey.set(key, [...handlers, fallback]);
      }
    }
  }

  find(key: number, version: number): Api | undefined {
    for (const api of this.#byKey.get(key) ?? []) if (version >= api.min && version <= api.max) return api;
    return undefined;
  }

  /** The handler of the key's oldest version that works. */
  oldestOf(key: number): Api | undefined {
    return this.#byKey
      .get(key)
      ?.filter(({ isAdvertisedOnly }) => !isAdvertisedOnly)
      .sort((left, right) => left.min - right.min)[0];
  }

  has(key: number): boolean {
    return this.#byKey.has(key);
  }
}
