// An accepted login. Every connected client holds one, so it has fields instead of closures.
import type { Clock, Login, Principal } from '../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../storage/base/wall-time.ts';
import type { Credential } from './credentials.ts';
import type { PasswordChanges } from './devices/password-changes.ts';
import type { UserGenerations } from './generations.ts';

/** The credential that a password has matched, or else a check that turns false when the login is revoked. */
export type Proof = Credential | (() => boolean);

interface LoginParts {
  readonly clock: Clock;
  readonly generations: UserGenerations;
  readonly passwordChanges: PasswordChanges;
}

export class AcceptedLogin implements Login {
  readonly principal: Principal;
  readonly mechanism: string;
  readonly expiresAtMs: number | undefined;
  /** The user's generation at the time of the login. */
  readonly generation: number;
  readonly #parts: LoginParts;
  readonly #proof: Proof;

  constructor(
    parts: LoginParts,
    principal: Principal,
    mechanism: string,
    proof: Proof,
    expiresAtMs?: number,
  ) {
    this.principal = principal;
    this.mechanism = mechanism;
    this.expiresAtMs = expiresAtMs;
    this.generation = parts.generations.of(principal.name);
    this.#parts = parts;
    this.#proof = proof;
  }

  get isExpired(): boolean {
    return this.expiresAtMs !== undefined && systemTimeMs(this.#parts.clock) >= this.expiresAtMs;
  }

  /** Whether the same proof would still be accepted. */
  get isCurrent(): boolean {
    const proof = this.#proof;
    if (typeof proof === 'function') return proof();
    return this.#parts.passwordChanges
      .validPasswords(this.principal.name)
      .some((hashes) => (this.mechanism === 'plain' ? hashes[0] === proof : hashes.includes(proof)));
  }

  isValid(): boolean {
    return (
      !this.isExpired && this.isCurrent && this.#parts.generations.of(this.principal.name) <= this.generation
    );
  }

  onAccepted(): void {
    if (typeof this.#proof !== 'function')
      this.#parts.passwordChanges.onUse(this.principal.name, this.#proof);
  }
}
