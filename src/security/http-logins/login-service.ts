// Verifies passwords with the service of `[security.http]`. It has its own login queue, so a slow service does not delay
// local users, and guesses meet the same backoff as theirs.

import { isUtf8 } from 'node:buffer';
import { createHash, createHmac, randomBytes } from 'node:crypto';
import { truncate } from '../../../protocols/access/audit.ts';
import { TlsFileError } from '../../../protocols/net/tls-files.ts';
import type { MetricSink, Origin } from '../../../protocols/port/index.ts';
import { systemTimeMs } from '../../../storage/base/wall-time.ts';
import type { BrokerConfig } from '../../config/broker-config.ts';
import type { HttpLoginConfig } from '../../config/http-logins.ts';
import { SecurityConfigError, type SecurityContext } from '../service.ts';
import { LoginQueue } from '../users/login-queue.ts';
import { type AclClient, UnsupportedDenyRule } from './emqx-acl.ts';
import { PermitCache } from './permit-cache.ts';
import { isOutage, type Permit, parseResponse } from './response.ts';
import { ServiceClient } from './service-client.ts';

/** Leaves room for a token in the password or the user name. */
const SECRET_BYTES_MAX = 16 * 1024;
const RECENT_FAILURE_MS = 60_000;
const UNPROVEN_URL = 'no login has been allowed yet; check security.http.url';
/** Rules for a certificate subject must not apply to a client that merely takes it as its name. */
const CERTIFICATE_SUBJECT = /(?:^|,)\s*CN=/i;
const TOKEN_USER = /^token-[\da-f]{32}$/;

type Context = Pick<SecurityContext, 'clock' | 'log'>;

export interface LoginRequest {
  readonly origin: Origin;
  /** Empty for an MQTT client without a user name. */
  readonly user: string;
  /** The principal's name: `user`, `ANONYMOUS` or the result of {@link LoginService.tokenUserOf}. */
  readonly name: string;
  readonly password: Buffer;
  /** The user's generation, so that a deletion also invalidates the cache. */
  readonly generation: number;
  readonly signal: AbortSignal | undefined;
}

/** `invalid`: the service responded without a valid decision. `busy`: it is unreachable or overloaded. */
type Answer = Permit | 'denied' | 'unsupported-rule' | 'invalid' | 'busy';

/** Replaced as a whole by a reload. */
interface Settings {
  readonly url: string;
  readonly client: ServiceClient;
  readonly cache: PermitCache;
  readonly concurrency: number;
  readonly queue: LoginQueue;
  /** The protocol of each Kafka and MQTT listener. */
  readonly protocols: ReadonlyMap<string, string>;
  readonly hasQueues: boolean;
  readonly allowsEmptyPassword: boolean;
}

export class LoginService {
  readonly #context: Context;
  readonly #digestKey = randomBytes(32);
  readonly #requests = { allowed: 0, denied: 0, failed: 0 };
  #cacheHits = 0;
  /** The last URL that has allowed a login, and is therefore the right one. */
  #provenUrl: string | undefined;
  #lastFailure: { readonly reason: string; readonly atMs: number } | undefined;
  #settings: Settings | undefined;

  constructor(context: Context) {
    this.#context = context;
  }

  get pending(): number {
    return this.#settings?.queue.pending ?? 0;
  }

  get recentFailure(): string | undefined {
    const failure = this.#lastFailure;
    return failure && this.#context.clock.monotonic() - failure.atMs < RECENT_FAILURE_MS
      ? failure.reason
      : undefined;
  }

  /** Returns the function that applies the configuration. @throws SecurityConfigError */
  prepare(config: HttpLoginConfig, { listeners, authentication, mqtt }: BrokerConfig): () => void {
    const client = this.#createClient(config);
    const served = listeners.filter(({ protocol }) => protocol !== 'http');
    return () => {
      const { concurrency } = config;
      const queue =
        this.#settings?.concurrency === concurrency ? this.#settings.queue : this.#replaceQueue(concurrency);
      queue.backoffMaxMs = authentication.backoffMaxMs;
      this.#settings?.client.retire();
      this.#settings = {
        url: config.url,
        client,
        concurrency,
        queue,
        cache: new PermitCache(config.cacheTtlMs),
        protocols: new Map(served.map(({ name, protocol }) => [name, protocol])),
        hasQueues: mqtt.queues,
        allowsEmptyPassword: config.allowsEmptyPassword,
      };
    };
  }

  serves(listener: string): boolean {
    return this.#settings?.protocols.has(listener) === true;
  }

  servesMqtt(listener: string): boolean {
    return this.#settings?.protocols.get(listener)?.startsWith('mqtt') === true;
  }

  /**
   * Defined if the user name counts as a token. The name is a digest, because a principal's name is logged, listed and
   * stored. Sessions and rules refer to it, so its form must not change.
   */
  tokenUserOf(listener: string, user: string, password: Buffer): string | undefined {
    if (user === '' || password.length > 0) return undefined;
    if (!this.#settings?.allowsEmptyPassword || !this.servesMqtt(listener)) return undefined;
    return `token-${createHash('sha256').update(user).digest('hex').slice(0, 32)}`;
  }

  /** Resolves to `busy` if the service gave no decision, and otherwise to the permit or a reason for the audit log. */
  async verify(request: LoginRequest): Promise<Exclude<Answer, 'invalid'> | 'malformed' | 'invalid-name'> {
    const { origin, user, name, password, generation, signal } = request;
    const isToken = user !== '' && user !== name;
    // An LDAP server behind the service may accept any name with an empty password, as an unauthenticated bind.
    if (password.length === 0 && user !== '' && !isToken) return 'malformed';
    if (Buffer.byteLength(isToken ? user : password) > SECRET_BYTES_MAX || !isUtf8(password))
      return 'malformed';
    if (CERTIFICATE_SUBJECT.test(name)) return 'invalid-name';
    // An account of this name would share the sessions and rules of a token.
    if (!isToken && this.#settings?.allowsEmptyPassword && TOKEN_USER.test(name)) return 'invalid-name';
    if (this.#settings === undefined) return 'busy';
    const { queue, protocols, hasQueues } = this.#settings;
    const json = JSON.stringify({
      username: user,
      password: password.toString(),
      clientid: origin.clientId ?? '',
      peerhost: origin.remoteAddress,
      listener: origin.listener,
      protocol: protocols.get(origin.listener),
    });
    // The service may decide by any field, so all of them identify a cache entry.
    const digest = createHmac('sha256', this.#digestKey).update(`${generation} ${json}`).digest('base64');
    const client = {
      name,
      isToken,
      hasQueues,
      ...(origin.clientId && { clientId: origin.clientId }),
    };
    let refusal: 'denied' | 'unsupported-rule' | 'busy' = 'denied';
    const verify = async (): Promise<Permit | 'busy' | undefined> => {
      const answer = this.#cached(digest) ?? (await this.#ask(json, digest, client));
      if (typeof answer === 'object' || answer === 'busy') return answer;
      // An invalid response gets the backoff too, because it may be the service's reaction to a wrong password.
      refusal = answer === 'invalid' ? 'busy' : answer;
      return undefined;
    };
    const attempt = { address: origin.remoteAddress, user: name, clientId: origin.clientId, signal, verify };
    return this.#cached(digest) ?? (await queue.attempt(attempt)) ?? refusal;
  }

  collect(sink: MetricSink): void {
    for (const [result, count] of Object.entries(this.#requests))
      sink.add('logins_service_requests_total', count, { result });
    sink.add('logins_service_cache_hits_total', this.#cacheHits);
  }

  close(): void {
    this.#settings?.queue.close();
    this.#settings?.client.close();
    this.#settings = undefined;
  }

  /** The logins that wait in the previous queue fail as busy. */
  #replaceQueue(concurrency: number): LoginQueue {
    this.#settings?.queue.close();
    const address = Math.floor(concurrency / 2);
    return new LoginQueue(this.#context.clock, concurrency, 0, { address, account: Math.ceil(address / 4) });
  }

  #createClient(config: HttpLoginConfig): ServiceClient {
    try {
      return new ServiceClient(config, this.#context.clock);
    } catch (error) {
      if (!(error instanceof TlsFileError)) throw error;
      throw new SecurityConfigError(`security.http.tls.${error.setting}: ${error.message}`);
    }
  }

  #cached(digest: string): Permit | undefined {
    const { clock } = this.#context;
    const permit = this.#settings?.cache.get(digest, clock.monotonic());
    if (permit === undefined || systemTimeMs(clock) >= (permit.expiresAtMs ?? Number.POSITIVE_INFINITY))
      return undefined;
    this.#cacheHits++;
    return permit;
  }

  /** A disconnect does not abort the request: the service would still do the work, outside the concurrency limit. */
  async #ask(json: string, digest: string, aclClient: AclClient): Promise<Answer> {
    if (this.#settings === undefined) return 'busy';
    const { client, cache, url } = this.#settings;
    const { clock, log } = this.#context;
    let isResponsive = false;
    try {
      const { status, body } = await client.post(json);
      isResponsive = !isOutage(status);
      const permit = parseResponse(status, body, aclClient);
      this.#requests[permit === undefined ? 'denied' : 'allowed']++;
      if (permit === undefined) {
        if (![200, 401, 403].includes(status) && url !== this.#provenUrl)
          this.#fail(`HTTP status ${status}, and ${UNPROVEN_URL}`);
        return 'denied';
      }
      this.#provenUrl = url;
      if (this.#lastFailure?.reason.endsWith(UNPROVEN_URL)) this.#lastFailure = undefined;
      if (permit.omission !== undefined)
        log.warn('login-rule-ignored', { reason: truncate(permit.omission) });
      cache.set(digest, permit, clock.monotonic());
      return permit;
    } catch (error) {
      this.#requests.failed++;
      // An AggregateError, from a host with several addresses, has only a code.
      const { message, code } = error as NodeJS.ErrnoException;
      this.#fail(truncate(message || String(code)));
      if (error instanceof UnsupportedDenyRule) return 'unsupported-rule';
      return isResponsive ? 'invalid' : 'busy';
    }
  }

  #fail(reason: string): void {
    this.#lastFailure = { reason, atMs: this.#context.clock.monotonic() };
    this.#context.log.warn('login-service-failed', { reason });
  }
}
