// Identifies the caller of a request by its Authorization header, session cookie or client certificate, in that order.

import type { Socket } from 'node:net';
import { parseCookie, stringifySetCookie } from 'cookie';
import type { FastifyRequest } from 'fastify';
import { hasStaleSecurity, STALE_SECURITY_MESSAGE } from '../../../protocols/access/stale-security.ts';
import type { AuthMechanism, Hub, Login, LoginFailure, Origin } from '../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../storage/base/wall-time.ts';
import type { ListenerConfig } from '../../config/broker-config.ts';
import { AdminError } from '../http/errors.ts';
import { ConnectionChecks } from './connection-checks.ts';
import { type Credentials, parseAuthorization, requiredMechanism } from './credentials.ts';
import { digest, type Session, Sessions } from './sessions.ts';

const LOGIN_REUSE_MAX_MS = 12 * 3_600_000;

export interface Caller {
  readonly login: Login;
  /** Set if the caller was identified by a cookie. */
  readonly session?: Session;
}

declare module 'fastify' {
  interface FastifyRequest {
    /** Undefined for an anonymous request, and on routes that are open to anyone. */
    caller: Caller | undefined;
    /** The name in the connection's verified client certificate. */
    certificateName: string | undefined;
    certificateSubject: string | undefined;
  }
}

export class HttpAuthenticator {
  readonly #hub: Hub;
  readonly #listener: () => ListenerConfig;
  readonly #sessions: Sessions;
  /** Caches each connection's last login, to avoid hashing the password and auditing a login on every request. */
  readonly #lastLogins = new WeakMap<Socket, { readonly key: string; readonly login: Login }>();
  readonly #checks = new ConnectionChecks();
  readonly #closeSignals = new WeakMap<Socket, AbortSignal>();

  /** @param listener returns the current configuration, which a reload can change */
  constructor(hub: Hub, listener: () => ListenerConfig) {
    this.#hub = hub;
    this.#listener = listener;
    this.#sessions = new Sessions(hub.clock);
  }

  get mechanisms(): readonly AuthMechanism[] {
    return this.#listener().auth ?? [];
  }

  get isEnforced(): boolean {
    return this.#hub.access.enforced || this.mechanisms.length > 0;
  }

  get admitsAnonymous(): boolean {
    return !this.isEnforced || this.#listener().anonymous === true;
  }

  /** Whether this node's users and rules may be out of date. */
  get isStale(): boolean {
    return hasStaleSecurity(this.#hub);
  }

  /** Returns undefined for an anonymous request. @throws AdminError if the credentials are invalid or cannot be checked */
  async identify(request: FastifyRequest): Promise<Caller | undefined> {
    this.#requireCurrent();
    if (this.mechanisms.length === 0) return undefined;
    const { authorization } = request.headers;
    if (authorization !== undefined) {
      const credentials = parseAuthorization(authorization);
      if (credentials === undefined)
        throw new AdminError(
          'unauthorized',
          'the Authorization header must hold Basic or Bearer credentials',
        );
      this.#requireAvailable(requiredMechanism(credentials));
      return this.#reuseLogin(request, digest(authorization), () => this.#verify(request, credentials));
    }
    const session = this.#findSession(request);
    if (session !== undefined) return { login: session, session };
    const name = this.mechanisms.includes('mtls') ? request.certificateName : undefined;
    if (name === undefined) return undefined;
    return this.#reuseLogin(request, 'certificate', async () => {
      this.#requireAvailable('mtls');
      return this.#hub.authenticator.certificate(this.#origin(request), name, request.certificateSubject);
    });
  }

  /** Replaces the request's session. `cookie` is the Set-Cookie value. @throws AdminError */
  async logIn(
    request: FastifyRequest,
    credentials: Credentials,
  ): Promise<{ session: Session; cookie: string }> {
    const login = requireLogin(
      await this.#checks.run(request.socket, () => this.#verify(request, credentials)),
    );
    this.#findSession(request)?.end();
    const { secret, session } = this.#sessions.open(login, requiredMechanism(credentials));
    login.onAccepted?.();
    return {
      session,
      cookie: this.#cookie(request, secret, session.expiresAtMs - systemTimeMs(this.#hub.clock)),
    };
  }

  /** Ends the request's session and returns the Set-Cookie value that deletes its cookie. */
  logOut(request: FastifyRequest): string {
    this.#findSession(request)?.end();
    return this.#cookie(request, '', 0);
  }

  #requireCurrent(): void {
    if (this.isStale) throw new AdminError('not_ready', STALE_SECURITY_MESSAGE, { hint: 'use another node' });
  }

  /** A check repeats this when it starts, because it may have waited for earlier requests on its connection. */
  #requireAvailable(mechanism: AuthMechanism): void {
    this.#requireCurrent();
    if (this.mechanisms.includes(mechanism)) return;
    throw new AdminError('unauthorized', `this listener's \`auth\` does not include "${mechanism}"`);
  }

  async #reuseLogin(
    { socket, principal }: FastifyRequest,
    credential: string,
    verify: () => Promise<Login | LoginFailure>,
  ): Promise<Caller> {
    // A proxy sends the requests of many clients over one connection.
    // A login is reused for a limited time, because the deletion of its user is forgotten eventually.
    const period = Math.floor(this.#hub.clock.monotonic() / LOGIN_REUSE_MAX_MS);
    const key = `${period} ${principal.remoteAddress} ${credential}`;
    const lastLogin = this.#lastLogins.get(socket);
    if (lastLogin?.key === key && lastLogin.login.isValid()) return { login: lastLogin.login };
    const login = requireLogin(await this.#checks.run(socket, verify, key));
    this.#lastLogins.set(socket, { key, login });
    return { login };
  }

  #verify(request: FastifyRequest, credentials: Credentials): Promise<Login | LoginFailure> {
    this.#requireAvailable(requiredMechanism(credentials));
    const { authenticator } = this.#hub;
    const origin = this.#origin(request);
    if (credentials.kind === 'password')
      return authenticator.password(
        origin,
        credentials.user,
        credentials.password,
        this.#closeSignal(request),
      );
    return credentials.kind === 'jwt'
      ? authenticator.jwt(origin, credentials.token, this.#closeSignal(request))
      : authenticator.apiToken(origin, credentials.token);
  }

  /** Aborts when the request's connection closes. */
  #closeSignal({ socket }: FastifyRequest): AbortSignal {
    if (socket.destroyed) return AbortSignal.abort();
    const existing = this.#closeSignals.get(socket);
    if (existing !== undefined) return existing;
    const controller = new AbortController();
    // The default reason has a stack trace, which would keep the socket and its requests in memory.
    socket.once('close', () => controller.abort('closed'));
    this.#closeSignals.set(socket, controller.signal);
    return controller.signal;
  }

  #origin({ principal: { listener, remoteAddress } }: FastifyRequest): Origin {
    return { listener, remoteAddress, reportsAcceptance: true };
  }

  #findSession({ headers }: FastifyRequest): Session | undefined {
    const secret = parseCookie(headers.cookie ?? '')[this.#cookieName];
    const session = secret === undefined ? undefined : this.#sessions.find(secret);
    return session !== undefined && this.mechanisms.includes(session.mechanism) ? session : undefined;
  }

  /** Browsers share cookies between the ports of a host, so each hub and listener needs its own name. */
  get #cookieName(): string {
    return `polylog_${digest(`${this.#hub.cluster.clusterId}/${this.#listener().name}`).slice(0, 8)}`;
  }

  #cookie({ protocol, headers }: FastifyRequest, value: string, lifetimeMs: number): string {
    return stringifySetCookie({
      name: this.#cookieName,
      value,
      // A reverse proxy may serve the API under any path, and may terminate TLS.
      path: '/',
      secure: protocol === 'https' || headers.origin?.startsWith('https:') === true,
      httpOnly: true,
      sameSite: 'strict',
      maxAge: Math.ceil(lifetimeMs / 1000),
    });
  }
}

function requireLogin(result: Login | LoginFailure): Login {
  if (result.failed === undefined) return result;
  if (result.failed === 'busy')
    throw new AdminError('too_many_requests', 'too many login attempts; retry later');
  throw new AdminError('unauthorized', 'invalid credentials');
}
