// Caches access decisions by principal and resource name. All principals share one memory limit, and the cache is
// emptied when full.
import type { Principal } from '../../../protocols/port/index.ts';

const BYTES_MAX = 16 * 1024 * 1024;
/** Estimated heap size of an entry, excluding its name, which is counted at two bytes per UTF-16 code unit. */
const ENTRY_BYTES = 160;

export class DecisionCache<Value> {
  #entries = new WeakMap<Principal, Map<string, Value>>();
  #bytes = 0;

  get(principal: Principal, name: string): Value | undefined {
    return this.#entries.get(principal)?.get(name);
  }

  set(principal: Principal, name: string, value: Value, valueBytes = 0): Value {
    if (this.#bytes > BYTES_MAX) this.clear();
    this.#bytes += ENTRY_BYTES + 2 * name.length + valueBytes;
    this.#entries.set(principal, (this.#entries.get(principal) ?? new Map<string, Value>()).set(name, value));
    return value;
  }

  clear(): void {
    this.#entries = new WeakMap();
    this.#bytes = 0;
  }
}
