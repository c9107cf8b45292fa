// Keeps the last good JSON Web Key Set and refreshes it.
import { isDeepStrictEqual } from 'node:util';
import type { createLocalJWKSet } from 'jose';
import type { Timer } from '../../../protocols/port/index.ts';
import type { JwtConfig } from '../../config/users.ts';
import { SecurityConfigError, type SecurityContext } from '../service.ts';
import { readJwks, readJwksCa } from './jwks.ts';

/** Minimum interval between key set refreshes triggered by tokens with an unknown key. */
const REFRESH_COOLDOWN_MS = 10_000;

export interface SigningKey {
  readonly kid: string | undefined;
  /** Resolves to the verification key, or rejects if the key does not support the token's algorithm. */
  readonly resolve: ReturnType<typeof createLocalJWKSet>;
}

/** Indexed by key ID and key material, so a key keeps its entry across refreshes. */
type KeySet = ReadonlyMap<string, SigningKey>;

export class JwtKeys {
  refreshFailures = 0;
  /** Whether the last refresh failed. */
  isFailing = false;
  readonly #context: Pick<SecurityContext, 'clock' | 'log'>;
  readonly #onChange: () => void;
  #config: JwtConfig | undefined;
  #keys: KeySet = new Map();
  #timer: Timer | undefined;
  #abort = new AbortController();
  #refreshing: Promise<void> | undefined;
  #demandedAtMs = Number.NEGATIVE_INFINITY;

  constructor(context: Pick<SecurityContext, 'clock' | 'log'>, onChange: () => void) {
    this.#context = context;
    this.#onChange = onChange;
  }

  get config(): JwtConfig | undefined {
    return this.#config;
  }

  get keys(): KeySet {
    return this.#keys;
  }

  /**
   * Prepares a new configuration and returns the function that applies it. A key file or a changed URL is read now, and
   * a failure rejects. An initial or unchanged URL is fetched in the background, so that an outage of the identity
   * provider prevents neither startup nor a reload.
   */
  async prepare(next: JwtConfig | undefined): Promise<() => void> {
    try {
      if (next !== undefined) readJwksCa(next.jwks);
    } catch (error) {
      throw new SecurityConfigError(`security.jwt.jwks_ca: ${reasonOf(error)}`);
    }
    let keys: KeySet | undefined;
    if (next === undefined) keys = new Map();
    else if ('file' in next.jwks || !isDeepStrictEqual(next.jwks, (this.#config ?? next).jwks)) {
      keys = await loadKeys(next, this.#abort.signal).catch((error: unknown) => {
        const source =
          'file' in next.jwks ? `jwks_file: cannot load ${next.jwks.file}` : 'jwks_url: cannot load the keys';
        throw new SecurityConfigError(`security.jwt.${source}: ${reasonOf(error)}`);
      });
    }
    return () => {
      const hadConfig = this.#config !== undefined;
      this.close();
      this.#abort = new AbortController();
      this.#config = next;
      if (keys !== undefined) this.isFailing = false;
      this.#keys = keys ?? this.#keys;
      if (keys === undefined) this.#refresh();
      else this.#schedule();
      if (hadConfig) this.#onChange();
    };
  }

  /** Refreshes the key set to find a newly published key, at most once per REFRESH_COOLDOWN_MS. Never rejects. */
  async refreshOnDemand(): Promise<void> {
    const nowMs = this.#context.clock.monotonic();
    if (this.#refreshing === undefined && nowMs - this.#demandedAtMs >= REFRESH_COOLDOWN_MS) {
      this.#demandedAtMs = nowMs;
      this.#refresh();
    }
    await this.#refreshing;
  }

  close(): void {
    this.#timer?.cancel();
    this.#abort.abort();
    this.#refreshing = undefined;
  }

  #schedule(): void {
    if (this.#config === undefined) return;
    this.#timer = this.#context.clock.setTimer(this.#config.refreshIntervalMs, () => this.#refresh());
  }

  #refresh(): void {
    this.#timer?.cancel();
    if (this.#config !== undefined) this.#refreshing = this.#load(this.#config, this.#abort.signal);
  }

  async #load(config: JwtConfig, signal: AbortSignal): Promise<void> {
    const result = await loadKeys(config, signal).catch(reasonOf);
    if (signal.aborted) return;
    this.#refreshing = undefined;
    this.#schedule();
    this.isFailing = typeof result === 'string';
    if (typeof result === 'string') {
      this.refreshFailures++;
      this.#context.log.warn('jwks-refresh-failed', { reason: result, keysKept: this.#keys.size });
      return;
    }
    const hasLostKeys = [...this.#keys.keys()].some((id) => !result.has(id));
    this.#keys = result;
    if (hasLostKeys) this.#onChange();
  }
}

async function loadKeys({ jwks }: JwtConfig, signal: AbortSignal): Promise<KeySet> {
  const jose = await import('jose');
  const keys = new Map<string, SigningKey>();
  for (const key of await readJwks(jwks, signal)) {
    const id = JSON.stringify([key.kid, key.alg, key.use, await jose.calculateJwkThumbprint(key)]);
    keys.set(id, { kid: key.kid, resolve: jose.createLocalJWKSet({ keys: [key] }) });
  }
  return keys;
}

/** A failure to connect to any of a host's addresses has a code but no message. */
function reasonOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  return error.message || String((error as NodeJS.ErrnoException).code);
}
