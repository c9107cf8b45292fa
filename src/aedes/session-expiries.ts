// Continues the Session Expiry Intervals and Will Delay Intervals of MQTT 5 after a restart. aedes times them only in memory.
import type { EventEmitter } from 'node:events';
import type { Timer } from '../../protocols/port/index.ts';
import { ageMs } from '../../storage/base/wall-time.ts';
import type { AedesState } from './aedes-state.ts';
import type { ConnectedClient } from './connections.ts';
import type { AedesPacket } from './packets.ts';
import { type Expiry, expiryKey } from './state-records.ts';

/** Only frees space, because CONNECT checks its own session. */
const SWEEP_MS = 60_000;
/** Marks a session until its deletion has succeeded. */
const ENDING: Expiry = { seconds: 0, sinceMs: 0 };

export class SessionExpiries {
  readonly #state: AedesState;
  readonly #deleteSession: (clientId: string) => Promise<unknown>;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(state: AedesState, deleteSession: (clientId: string) => Promise<unknown>) {
    this.#state = state;
    this.#deleteSession = deleteSession;
  }

  /** Resolves when the sessions that expired while the broker was stopped are deleted. */
  async attach(broker: object): Promise<void> {
    if (!hasClients(broker)) return;
    const { expiries, subscriptions, hub } = this.#state;
    broker.on('client', ({ id, version, sessionExpiryInterval: seconds }: ConnectedClient) => {
      const expires = version === 5 && (seconds > 0 || subscriptions.has(id));
      if (expires || expiries.has(id)) this.#save(id, expires ? { seconds } : undefined);
    });
    broker.on('clientDisconnect', ({ id, sessionExpiryInterval: seconds }: ConnectedClient) => {
      // The client's next connection can be registered first.
      if (expiries.has(id) && broker.clients[id] === undefined)
        this.#save(id, { seconds, sinceMs: hub.clock.now() });
    });
    broker.once('closed', () => {
      this.#isClosed = true;
      this.#timer?.cancel();
    });
    // The time of a crash is unknown, so the interval of a connected client begins now.
    for (const [id, { seconds, sinceMs }] of expiries)
      if (sinceMs === undefined) this.#save(id, { seconds, sinceMs: hub.clock.now() });
    await this.#sweep(0);
  }

  hasExpired(clientId: string, graceMs = 0): boolean {
    const expiry = this.#state.expiries.get(clientId);
    return expiry !== undefined && this.#offlineMs(expiry) >= expiry.seconds * 1000 + graceMs;
  }

  /** Whether the will's delay has yet to pass, and its session has not expired. */
  isDelayed({ clientId = '', properties }: AedesPacket): boolean {
    const expiry = this.#state.expiries.get(clientId);
    const seconds = Math.min(properties?.willDelayInterval ?? 0, expiry?.seconds ?? 0);
    return expiry !== undefined && seconds > 0 && this.#offlineMs(expiry) < seconds * 1000;
  }

  /** Deletes a session. It counts as expired at once, so the next CONNECT repeats a deletion that is unfinished or has failed. */
  async end(clientId: string): Promise<void> {
    const { expiries } = this.#state;
    const isStored = expiries.has(clientId);
    expiries.set(clientId, ENDING);
    // The expiry is deleted last, so that a restart finishes the deletion.
    await Promise.all([this.#deleteSession(clientId), isStored && this.#write(clientId, undefined)]);
    if (expiries.get(clientId) === ENDING) expiries.delete(clientId);
  }

  #offlineMs(expiry: Expiry): number {
    if (expiry === ENDING) return Number.POSITIVE_INFINITY;
    return expiry.sinceMs === undefined ? -1 : Math.max(0, ageMs(this.#state.hub.clock, expiry.sinceMs));
  }

  /** @param graceMs spares a session that a CONNECT in progress has just resumed */
  async #sweep(graceMs: number): Promise<void> {
    const { expiries, hub, logFailure } = this.#state;
    const expired = [...expiries.keys()].filter((id) => this.hasExpired(id, graceMs));
    await Promise.all(expired.map((id) => this.end(id))).catch(logFailure);
    if (expiries.size > 0 && !this.#isClosed)
      this.#timer = hub.clock.setTimer(SWEEP_MS, () => void this.#sweep(SWEEP_MS));
  }

  #save(clientId: string, expiry: Expiry | undefined): void {
    if (expiry === undefined) this.#state.expiries.delete(clientId);
    else this.#state.expiries.set(clientId, expiry);
    this.#write(clientId, expiry).catch(this.#state.logFailure);
  }

  #write(clientId: string, expiry: Expiry | undefined): Promise<void> {
    const value = expiry === undefined ? null : Buffer.from(JSON.stringify(expiry));
    return this.#state.write(clientId, [{ key: expiryKey(clientId), value }]);
  }
}

function hasClients(broker: object): broker is EventEmitter & { readonly clients: Record<string, unknown> } {
  return 'clients' in broker && 'on' in broker;
}
