// The state that the parts of a cluster store share: contact with etcd, and waits that end when the store closes.
import type { Clock, Logger } from '../../../storage/index.ts';
import { type Etcd, EtcdError } from './etcd.ts';

export class EtcdSession {
  readonly etcd: Etcd;
  readonly clock: Clock;
  readonly log: Logger;
  lastContactMs: number;
  isClosed = false;
  /** Once set, every call fails with this error. */
  permanentError: EtcdError | undefined;
  readonly #sleepers = new Set<() => void>();

  constructor(etcd: Etcd, clock: Clock, log: Logger) {
    this.etcd = etcd;
    this.clock = clock;
    this.log = log;
    this.lastContactMs = clock.monotonic();
  }

  /** Makes a request and returns its result or error. */
  async call<Result>(request: (etcd: Etcd) => Promise<Result>): Promise<Result | EtcdError> {
    if (this.permanentError !== undefined) return this.permanentError;
    try {
      const result = await request(this.etcd);
      this.lastContactMs = this.clock.monotonic();
      return this.permanentError ?? result;
    } catch (error) {
      if (error instanceof EtcdError) return error;
      throw error;
    }
  }

  /** Resolves to true after the delay, or to false as soon as the session is closed. */
  async sleep(delayMs: number): Promise<boolean> {
    if (this.isClosed) return false;
    return new Promise((resolve) => {
      const wake = () => {
        timer.cancel();
        this.#sleepers.delete(wake);
        resolve(!this.isClosed);
      };
      const timer = this.clock.setTimer(delayMs, wake);
      this.#sleepers.add(wake);
    });
  }

  close(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    this.permanentError = new EtcdError('unavailable', 'the meta store is closed');
    for (const wake of this.#sleepers) wake();
    this.etcd.close();
  }
}
