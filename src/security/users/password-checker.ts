// Finds the credential that a plain password matches. A wrong password takes the same steps for an unknown user, a user
// with a chosen password and one with a generated password.
import { createHmac, randomBytes } from 'node:crypto';
import type { Origin } from '../../../protocols/port/index.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import { generateDevicePassword, isGeneratedPassword } from '../../config/definitions/generated-passwords.ts';
import type { Credential, CredentialFactory } from './credentials.ts';
import type { PasswordChanges } from './devices/password-changes.ts';
import type { UserDirectory } from './directory.ts';
import { hashGeneratedPassword, verifyPassword } from './hashing.ts';
import type { LoginQueue } from './login-queue.ts';

export interface PasswordCheckerParts {
  readonly directory: UserDirectory;
  readonly passwordChanges: PasswordChanges;
  readonly factory: CredentialFactory;
  readonly queue: LoginQueue;
}

export class PasswordChecker {
  readonly #parts: PasswordCheckerParts;
  readonly #digestKey = randomBytes(32);
  readonly #generatedDecoy: Credential;
  /**
   * Keyed digests of correct passwords, which spare a reconnecting client PBKDF2. They are compared only inside the
   * queue. Before it, the absence of a prompt reply would answer any number of guesses.
   */
  readonly #verifiedDigests = new WeakMap<Credential, string>();

  constructor(parts: PasswordCheckerParts) {
    this.#parts = parts;
    this.#generatedDecoy = parts.factory.fromHashes(
      hashGeneratedPassword(generateDevicePassword('sha-512')),
    )[0]!;
  }

  async check(
    origin: Origin,
    user: string,
    password: Buffer,
    signal: AbortSignal | undefined,
  ): Promise<Credential | undefined | 'busy'> {
    const { queue, directory } = this.#parts;
    // The caller's buffer may be reused while the attempt waits.
    const candidate = Buffer.from(password);
    if (isGeneratedPassword(candidate)) {
      if (!mayRun('connections')) await nextSlice('connections');
      if (signal?.aborted) return 'busy';
      const matched = await this.#matchGenerated(user, candidate);
      if (matched !== undefined) return matched;
    }
    const digest = createHmac('sha256', this.#digestKey)
      .update(`${user}\0`)
      .update(candidate)
      .digest('base64');
    return queue.attempt({
      address: origin.remoteAddress,
      user,
      clientId: origin.clientId,
      signal,
      // The number of passwords rises again when a clock that was ahead is corrected.
      fingerprint: () => `${digest}${directory.users.get(user)?.version}/${this.#credentialsOf(user).length}`,
      verify: () => this.#matchAny(user, candidate, digest),
    });
  }

  /** Nobody can guess 128 bits, so this needs no queue. A failure always costs two hashes. */
  async #matchGenerated(user: string, password: Buffer): Promise<Credential | undefined> {
    const [first = this.#generatedDecoy, second = this.#generatedDecoy] = this.#credentialsOf(user).filter(
      ({ isGenerated }) => isGenerated,
    );
    for (const credential of [first, second])
      if (await verifyPassword(password, await credential.hash())) return credential;
    return undefined;
  }

  async #matchAny(user: string, password: Buffer, digest: string): Promise<Credential | undefined> {
    const credentials = this.#credentialsOf(user);
    const verified = credentials.find((credential) => this.#verifiedDigests.get(credential) === digest);
    if (verified !== undefined) return verified;
    if (credentials.every(({ isGenerated }) => isGenerated))
      credentials.push(this.#parts.factory.decoy(user, 'scram-sha-256'));
    for (const credential of credentials) {
      if (!(await verifyPassword(password, await credential.hash()))) continue;
      this.#verifiedDigests.set(credential, digest);
      return credential;
    }
    return undefined;
  }

  /** One credential for each valid password. */
  #credentialsOf(user: string): Credential[] {
    return this.#parts.passwordChanges.validPasswords(user).flatMap(([first]) => first ?? []);
  }
}
