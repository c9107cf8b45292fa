// Cookie sessions of one listener. They are kept in memory, so a restart ends them.
import { createHash, randomBytes } from 'node:crypto';
import type { Clock, Login } from '../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../storage/base/wall-time.ts';

export const SESSION_LIFETIME_MS = 12 * 60 * 60 * 1000;
export const SESSIONS_PER_USER_MAX = 32;
const SESSIONS_MAX = 10_000;

export interface Session extends Login {
  /** The mechanism of the login that opened the session. */
  readonly mechanism: 'plain' | 'jwt';
  readonly csrfToken: string;
  readonly expiresAtMs: number;
  end(): void;
}

/** Secrets are compared by digest, so that the comparison time reveals nothing about them. */
export function digest(secret: string): string {
  return createHash('sha256').update(secret).digest('base64url');
}

export class Sessions {
  /** By the digest of the cookie value, oldest first. */
  readonly #sessions = new Map<string, Session>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Opens a session. At the per-user limit it ends that user's oldest session; at the total limit, the oldest of all.
   */
  open(login: Login, mechanism: Session['mechanism']): { secret: string; session: Session } {
    const allSessions = [...this.#sessions.values()];
    const userSessions = allSessions.filter(({ principal }) => principal.name === login.principal.name);
    if (userSessions.length >= SESSIONS_PER_USER_MAX) userSessions[0]?.end();
    else if (allSessions.length >= SESSIONS_MAX) allSessions[0]?.end();

    const secret = randomBytes(32).toString('base64url');
    const key = digest(secret);
    const expiresAtMs = Math.min(
      systemTimeMs(this.#clock) + SESSION_LIFETIME_MS,
      login.expiresAtMs ?? Infinity,
    );
    // The system time can step back, and a session must end before the deletion of its user is forgotten.
    const deadlineMs = this.#clock.monotonic() + SESSION_LIFETIME_MS;
    const isExpired = (): boolean =>
      systemTimeMs(this.#clock) >= expiresAtMs || this.#clock.monotonic() >= deadlineMs;
    const session: Session = {
      principal: login.principal,
      mechanism,
      csrfToken: randomBytes(32).toString('base64url'),
      expiresAtMs,
      isValid: () => this.#sessions.has(key) && !isExpired() && login.isValid(),
      end: () => void this.#sessions.delete(key),
    };
    this.#sessions.set(key, session);
    return { secret, session };
  }

  find(secret: string): Session | undefined {
    const session = this.#sessions.get(digest(secret));
    if (session?.isValid()) return session;
    session?.end();
    return undefined;
  }
}
