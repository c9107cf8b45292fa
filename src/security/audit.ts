// The audit log: the events of the `audit` logger. Callers never pass passwords, hashes or tokens.
import type { Logger, Origin, Principal } from '../../protocols/port/index.ts';

/** Names come from clients, so their length in the log is limited. */
const TEXT_LENGTH_MAX = 256;
const LOGIN_WINDOW_MS = 60_000;
const RECENT_LOGINS_MAX = 10_000;

export class Audit {
  readonly #log: Logger;
  readonly #recentLogins = new Set<string>();
  #windowEndsAtMs = 0;

  constructor(log: Logger) {
    this.#log = log;
  }

  /** Records a change to users, rules or quotas, such as `rule-added`. Never rate-limited. */
  changed(actor: Principal, action: string, details: object): void {
    this.#log.info('audit-changed', { ...principalFields(actor), action, details });
  }

  denied(principal: Principal, operation: string, kind: string, name: string): void {
    this.#log.warn('audit-denied', {
      ...principalFields(principal),
      operation,
      kind,
      resource: truncate(name),
    });
  }

  /** HTTP clients log in with every request, so identical logins are recorded once per window. */
  loggedIn(principal: Principal, mechanism: string, nowMs: number): void {
    if (nowMs >= this.#windowEndsAtMs || this.#recentLogins.size >= RECENT_LOGINS_MAX) {
      this.#recentLogins.clear();
      this.#windowEndsAtMs = nowMs + LOGIN_WINDOW_MS;
    }
    const key = `${mechanism} ${principal.listener} ${principal.remoteAddress} ${principal.name}`;
    if (this.#recentLogins.has(key)) return;
    this.#recentLogins.add(key);
    this.#log.info('audit-login', { ...principalFields(principal), mechanism });
  }

  /**
   * @param user omitted unless the user exists, because an unknown name may be a password typed into the wrong field
   */
  loginFailed({ listener, remoteAddress }: Origin, mechanism: string, reason: string, user?: string): void {
    this.#log.warn('audit-login-failed', { user, listener, remoteAddress, mechanism, reason });
  }
}

function principalFields({ name, listener, remoteAddress, clientId }: Principal): object {
  return { user: name, listener, remoteAddress, clientId: clientId && truncate(clientId) };
}

function truncate(text: string): string {
  return text.length > TEXT_LENGTH_MAX ? `${text.slice(0, TEXT_LENGTH_MAX)}…` : text;
}
