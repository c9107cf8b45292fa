// Verifies logins for all protocols. Every attempt ends in `#accept`, `#reject` or `#busy`. All three count it, and the
// first two also write to the audit log.

import { randomBytes } from 'node:crypto';
import { truncate } from '../../../protocols/access/audit.ts';
import { ANONYMOUS, extendPrincipal } from '../../../protocols/access/principals.ts';
import type {
  Authenticator,
  AuthMechanism,
  Login,
  LoginFailure,
  MetricSink,
  Origin,
  Principal,
  ScramExchange,
  ScramMechanism,
} from '../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../storage/base/wall-time.ts';
import type { ScramHash } from '../../config/definitions/password-hashes.ts';
import { isValidPassword, userNameProblem } from '../../config/definitions/user-names.ts';
import type { LoginRequest, LoginService } from '../http-logins/login-service.ts';
import type { SecurityContext } from '../service.ts';
import { type Credential, isScram } from './credentials.ts';
import type { UserGenerations } from './generations.ts';
import { hashToken } from './hashing.ts';
import { findSigningKeys, verifyJwt } from './jwt.ts';
import type { JwtKeys } from './jwt-keys.ts';
import { AcceptedLogin, type Proof } from './login.ts';
import { PasswordChecker, type PasswordCheckerParts } from './password-checker.ts';
import { type Challenge, createChallenge, parseClientFirst, verifyClientFinal } from './scram.ts';

const NONCE_BYTES = 24;
const JWTS_PENDING_MAX = 10_000;

type Mechanism = AuthMechanism | 'token' | 'http';
type Counts = Record<'accepted' | 'rejected' | 'busy', number>;

interface AuthenticatorParts extends SecurityContext, PasswordCheckerParts {
  readonly generations: UserGenerations;
  readonly jwtKeys: JwtKeys;
  /** Undefined without `[security.http]`. */
  loginService(): LoginService | undefined;
  readonly revocationListeners: Set<(users?: readonly string[]) => void>;
}

interface ScramState {
  readonly challenge: Challenge;
  /** A device's old and new password share the challenge's salt. Never empty. */
  readonly credentials: readonly Credential<ScramHash>[];
}

export class HubAuthenticator implements Authenticator {
  readonly #parts: AuthenticatorParts;
  readonly #counts = new Map<Mechanism, Counts>();
  readonly #passwords: PasswordChecker;
  #jwtsPending = 0;
  #lastRejected: Origin | undefined;

  constructor(parts: AuthenticatorParts) {
    this.#parts = parts;
    this.#passwords = new PasswordChecker(parts);
  }

  async password(
    origin: Origin,
    user: string,
    password: Buffer,
    signal?: AbortSignal,
  ): Promise<Login | LoginFailure> {
    const service = this.#parts.loginService();
    // Not the client ID: the client chooses it, and would get the rules of the user with that name.
    if (user === '' && service?.servesMqtt(origin.listener))
      return this.#askService(service, { origin, user, name: ANONYMOUS, password, signal });
    const tokenUser = service?.tokenUserOf(origin.listener, user, password);
    if (service && tokenUser !== undefined) {
      if (this.#isLocal(user) || this.#isLocal(tokenUser)) return this.#reject(origin, 'plain', 'malformed');
      return this.#askService(service, { origin, user, name: tokenUser, password, signal });
    }
    if (userNameProblem(user) !== undefined) return this.#reject(origin, 'plain', 'malformed');
    if (service?.serves(origin.listener) && !this.#isLocal(user))
      return this.#askService(service, { origin, user, name: user, password, signal });
    if (!isValidPassword(password)) return this.#reject(origin, 'plain', 'malformed');
    const matched = await this.#passwords.check(origin, user, password, signal);
    if (matched === 'busy') return this.#busy('plain');
    if (matched === undefined) return this.#rejectPassword(origin, 'plain', user);
    return this.#accept(origin, 'plain', user, matched);
  }

  scram(origin: Origin, mechanism: ScramMechanism, signal?: AbortSignal): ScramExchange {
    let steps = 0;
    let state: ScramState | undefined;
    return {
      step: async (message) => {
        if (++steps === 1) state = this.#startScram(mechanism, message);
        if (state === undefined || steps > 2) return this.#reject(origin, mechanism, 'malformed');
        if (steps === 1) return { reply: Buffer.from(state.challenge.serverFirst) };
        return this.#finishScram(origin, state, Buffer.from(message), signal);
      },
    };
  }

  async jwt(origin: Origin, token: string, signal?: AbortSignal): Promise<Login | LoginFailure> {
    const { jwtKeys, queue, clock } = this.#parts;
    if (jwtKeys.config === undefined) return this.#reject(origin, 'jwt', 'not-configured');
    if (this.#jwtsPending >= JWTS_PENDING_MAX) return this.#busy('jwt');
    this.#jwtsPending++;
    try {
      const keys = await findSigningKeys(token, jwtKeys);
      if (keys === undefined) return this.#reject(origin, 'jwt', 'malformed');
      if (jwtKeys.keys.size === 0) return this.#busy('jwt');
      // Web Crypto verifies signatures on the thread pool.
      const result = await queue.hash(origin.remoteAddress, async () =>
        signal?.aborted ? undefined : verifyJwt(token, keys, jwtKeys, systemTimeMs(clock)),
      );
      if (result === undefined) return this.#busy('jwt');
      if (typeof result === 'string') return this.#reject(origin, 'jwt', result);
      // Otherwise, choosing this name at the identity provider would grant the user's role and rules.
      if (this.#hasPassword(result.user))
        return this.#reject(origin, 'jwt', 'user-has-password', result.user);
      const isNotDeleted = this.#untilDeleted(result.user);
      return this.#accept(
        origin,
        'jwt',
        result.user,
        () => result.isTrusted() && isNotDeleted() && !this.#hasPassword(result.user),
        result.expiresAtMs,
      );
    } finally {
      this.#jwtsPending--;
    }
  }

  async apiToken(origin: Origin, token: string): Promise<Login | LoginFailure> {
    const { directory } = this.#parts;
    const hash = hashToken(token);
    const found = directory.findToken(hash);
    if (found === undefined) return this.#reject(origin, 'token', 'unknown-token');
    return this.#accept(
      origin,
      'token',
      found.user,
      () => directory.findToken(hash) !== undefined,
      found.expiresAtMs,
    );
  }

  certificate(origin: Origin, name: string, subject?: string): Login | LoginFailure {
    return this.#accept(
      origin,
      'mtls',
      name,
      this.#untilDeleted(name),
      undefined,
      subject ? { subject } : undefined,
    );
  }

  lastRejected(): Origin | undefined {
    return this.#lastRejected;
  }

  acceptsNameless(listener: string): boolean {
    return this.#parts.loginService()?.servesMqtt(listener) === true;
  }

  serviceFailure(): string | undefined {
    return this.#parts.loginService()?.recentFailure;
  }

  hasJwksFailure(): boolean {
    return this.#parts.jwtKeys.isFailing;
  }

  onRevocation(listener: (users?: readonly string[]) => void): () => void {
    this.#parts.revocationListeners.add(listener);
    return () => void this.#parts.revocationListeners.delete(listener);
  }

  collect(sink: MetricSink): void {
    for (const [mechanism, counts] of this.#counts) {
      for (const [result, count] of Object.entries(counts))
        sink.add('logins_total', count, { mechanism, result });
    }
    const { queue, loginService } = this.#parts;
    sink.add('logins_pending', queue.pending + this.#jwtsPending + (loginService()?.pending ?? 0));
  }

  async #askService(
    service: LoginService,
    request: Omit<LoginRequest, 'generation'>,
  ): Promise<Login | LoginFailure> {
    const { directory, generations, loginService } = this.#parts;
    const { origin, name } = request;
    const generation = generations.of(name);
    const permit = await service.verify({ ...request, generation });
    if (permit === 'busy') return this.#busy('http');
    if (typeof permit === 'string') return this.#reject(origin, 'http', permit);
    // The generation returns to 0 when an earlier deletion is forgotten.
    const isCurrent = () =>
      loginService() === service &&
      !directory.users.has(name) &&
      [generation, 0].includes(generations.of(name));
    return this.#accept(origin, 'http', name, isCurrent, permit.expiresAtMs, {
      loginRules: permit.loginRules,
    });
  }

  /** A local user's name is never sent to the login service, even if the user has no password. */
  #isLocal(name: string): boolean {
    const { directory, generations } = this.#parts;
    return (
      directory.users.has(name) || directory.devices.removed.has(name) || generations.isDeclaredByMember(name)
    );
  }

  #startScram(mechanism: ScramMechanism, message: Buffer): ScramState | undefined {
    const first = parseClientFirst(message);
    if (first === undefined || userNameProblem(first.user) !== undefined) return undefined;
    // The decoy credential is computed for known users too, so that timing does not reveal whether a user exists.
    const decoy = this.#parts.factory.decoy(first.user, mechanism);
    const known = this.#credentialsOf(first.user).filter(isScram);
    const [credential = decoy, ...others] = known.filter(({ kind }) => kind === mechanism);
    const nonce = randomBytes(NONCE_BYTES).toString('hex');
    return {
      credentials: [credential, ...others],
      challenge: createChallenge(first, credential.parameters, nonce),
    };
  }

  async #finishScram(
    origin: Origin,
    { challenge, credentials }: ScramState,
    message: Buffer,
    signal: AbortSignal | undefined,
  ): ReturnType<ScramExchange['step']> {
    const { user } = challenge;
    const mechanism = credentials[0]!.kind;
    const proven = await this.#parts.queue.attempt({
      address: origin.remoteAddress,
      user,
      clientId: origin.clientId,
      signal,
      verify: async () => {
        for (const credential of credentials) {
          const reply = verifyClientFinal(message, challenge, await credential.hash());
          if (reply !== undefined) return { reply, credential };
        }
        return undefined;
      },
    });
    if (proven === 'busy') return this.#busy(mechanism);
    if (proven === undefined) return this.#rejectPassword(origin, mechanism, user);
    const login = this.#accept(origin, mechanism, user, proven.credential);
    return login.failed === undefined ? { reply: proven.reply, login } : login;
  }

  #hasPassword(user: string): boolean {
    return this.#credentialsOf(user).length > 0;
  }

  #credentialsOf(user: string): readonly Credential[] {
    const [first = [], second] = this.#parts.passwordChanges.validPasswords(user);
    return second === undefined ? first : [...first, ...second];
  }

  /**
   * Returns a check that turns false when the user is deleted. JWT and certificate logins need no user entry; without
   * one, the check is always true.
   */
  #untilDeleted(name: string): () => boolean {
    const { users } = this.#parts.directory;
    const identity = users.get(name)?.identity;
    return () => identity === undefined || identity === users.get(name)?.identity;
  }

  #accept(
    origin: Origin,
    mechanism: Mechanism,
    name: string,
    proof: Proof,
    expiresAtMs?: number,
    fields?: Partial<Principal>,
  ): Login | LoginFailure {
    const { clock, audit } = this.#parts;
    const isNameless = mechanism === 'http' && name === ANONYMOUS;
    if (!isNameless && userNameProblem(name) !== undefined)
      return this.#reject(origin, mechanism, 'invalid-name');
    if (this.#parts.directory.devices.removed.has(name))
      return this.#reject(origin, mechanism, 'removed', name);
    const user = { name, listener: origin.listener, remoteAddress: origin.remoteAddress };
    const principal = fields === undefined ? user : extendPrincipal(user, fields);
    const login = new AcceptedLogin(this.#parts, principal, mechanism, proof, expiresAtMs);
    if (login.isExpired) return this.#reject(origin, mechanism, 'expired', name);
    // The credential may have changed during the verification.
    if (!login.isCurrent) return this.#reject(origin, mechanism, 'revoked', name);
    if (!Number.isFinite(login.generation)) return this.#busy(mechanism);
    this.#count(mechanism, 'accepted');
    audit.loggedIn(user, mechanism, clock.monotonic());
    if (!origin.reportsAcceptance) login.onAccepted();
    return login;
  }

  #rejectPassword(origin: Origin, mechanism: Mechanism, user: string): LoginFailure {
    if (this.#parts.directory.devices.removed.has(user))
      return this.#reject(origin, mechanism, 'removed', user);
    if (!this.#parts.directory.users.has(user)) return this.#reject(origin, mechanism, 'unknown-user');
    const hasCredential = this.#credentialsOf(user).some(
      ({ kind }) => mechanism === 'plain' || kind === mechanism,
    );
    return this.#reject(origin, mechanism, hasCredential ? 'wrong-password' : 'no-credential', user);
  }

  #reject(origin: Origin, mechanism: Mechanism, reason: string, user?: string): LoginFailure {
    const { listener, remoteAddress, clientId } = origin;
    this.#lastRejected = { listener, remoteAddress, ...(clientId && { clientId: truncate(clientId) }) };
    this.#count(mechanism, 'rejected');
    this.#parts.audit.loginFailed(origin, mechanism, reason, user);
    return { failed: 'credentials' };
  }

  #busy(mechanism: Mechanism): LoginFailure {
    this.#count(mechanism, 'busy');
    return { failed: 'busy' };
  }

  #count(mechanism: Mechanism, result: keyof Counts): void {
    const counts = this.#counts.get(mechanism) ?? { accepted: 0, rejected: 0, busy: 0 };
    counts[result]++;
    this.#counts.set(mechanism, counts);
  }
}
