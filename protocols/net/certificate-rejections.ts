// Remembers the clients of a listener whose TLS handshake failed because either side rejected a certificate.
import type { RejectionGroup } from '../port/index.ts';

const RECENT_MS = 15 * 60_000;
const ADDRESSES_SHOWN_MAX = 5;

/** Times come from a monotonic clock. */
export class CertificateRejections {
  #total = 0;
  /** The time of each address's last failure, oldest first. The causes are a fixed set of texts. */
  readonly #byCause = new Map<string, Map<string, number>>();

  add(cause: string, address: string, nowMs: number): void {
    this.#total++;
    const times = this.#byCause.get(cause) ?? new Map<string, number>();
    times.delete(address);
    this.#byCause.set(cause, times.set(address, nowMs));
    if (times.size > ADDRESSES_SHOWN_MAX + 1) times.delete(times.keys().next().value!);
  }

  view(nowMs: number): { total: number; recent: RejectionGroup[] } {
    const recent = [...this.#byCause].flatMap(([cause, times]) => {
      const all = [...times].flatMap(([address, atMs]) => (nowMs - atMs < RECENT_MS ? address : []));
      const addresses = all.slice(-ADDRESSES_SHOWN_MAX).reverse();
      return all.length === 0 ? [] : { cause, addresses, hasMoreAddresses: all.length > addresses.length };
    });
    return { total: this.#total, recent };
  }
}
