// The gRPC connection to one etcd member, with its authentication token.
import { isIP } from 'node:net';
import { checkServerIdentity, type SecureContext } from 'node:tls';
import {
  Client,
  type ClientDuplexStream,
  credentials,
  Metadata,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import { type Address, formatAddress } from '../../config/address.ts';
import type { EtcdConfig } from '../../config/cluster.ts';
import { EtcdError, type EtcdErrorCode } from './etcd.ts';
import { type Method, methodDefinition, type Responses } from './grpc-schema.ts';

const CALL_TIMEOUT_MS = 1500;
/** etcd checks passwords with bcrypt, which is slow on a busy machine. */
const LOGIN_TIMEOUT_MS = 5000;
/** etcd rejects a request with one of these messages before applying it. Their status codes vary between releases. */
const STALE_TOKEN = /invalid auth token|revision (?:of auth store|in header) is old|user name is empty/;
const NO_SPACE_ADVICE = '; see "Free space in etcd" in docs/cluster-operations.md';

const CHANNEL_OPTIONS = {
  'grpc.enable_channelz': 0,
  'grpc.enable_http_proxy': 0,
  'grpc.enable_retries': 0,
  'grpc.service_config_disable_resolution': 1,
  'grpc.use_local_subchannel_pool': 1,
  'grpc.dns_min_time_between_resolutions_ms': 1000,
  'grpc.initial_reconnect_backoff_ms': 100,
  'grpc.max_reconnect_backoff_ms': 1000,
  // By default, etcd closes connections that ping more often than every 5 s.
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5000,
  'grpc.max_receive_message_length': 64 * 1024 ** 2,
};

export class EtcdMember {
  readonly #address: string;
  readonly #client: Client;
  readonly #login: EtcdConfig['login'];
  /** Undefined before a login; empty if etcd has authentication disabled. */
  #token: string | undefined;
  #loggingIn: Promise<void> | undefined;

  constructor(address: Address, tls: SecureContext | undefined, login: EtcdConfig['login']) {
    this.#address = formatAddress(address);
    this.#login = login;
    const security = tls
      ? credentials.createFromSecureContext(tls, {
          checkServerIdentity: (_, certificate) => checkServerIdentity(address.host, certificate),
        })
      : credentials.createInsecure();
    this.#client = new Client(`dns:${this.#address}`, security, {
      ...CHANNEL_OPTIONS,
      // grpc-js always sends a TLS server name, which must not be an IP address (RFC 6066 §3).
      ...(tls && isIP(address.host) !== 0 && { 'grpc.ssl_target_name_override': 'etcd' }),
    });
  }

  /** Sends one request, and repeats it only if etcd rejected the token. */
  async call<Name extends Method>(method: Name, request: object): Promise<Responses[Name]> {
    for (let isRetry = false; ; isRetry = true) {
      if (this.#login && this.#token === undefined) {
        this.#loggingIn ??= this.#logIn(this.#login);
        await this.#loggingIn;
      }
      const token = this.#token;
      try {
        return await this.#send(method, request, CALL_TIMEOUT_MS);
      } catch (error) {
        if (isRetry || !this.#login || !STALE_TOKEN.test((error as Error).message)) throw error;
        if (this.#token === token) this.#token = undefined;
      }
    }
  }

  /** Uses the token of the last call. etcd cancels the watch if it is missing or stale. */
  openWatchStream(): ClientDuplexStream<object, Responses['Watch']> {
    const { path, requestSerialize, responseDeserialize } = methodDefinition('Watch');
    return this.#client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, this.#metadata());
  }

  close(): void {
    this.#client.close();
  }

  async #logIn({ user, password }: NonNullable<EtcdConfig['login']>): Promise<void> {
    try {
      this.#token = (await this.#send('Authenticate', { name: user, password }, LOGIN_TIMEOUT_MS)).token;
    } catch (error) {
      if (!(error as Error).message.includes('authentication is not enabled')) throw error;
      this.#token = '';
    } finally {
      this.#loggingIn = undefined;
    }
  }

  async #send<Name extends Method>(
    method: Name,
    request: object,
    timeoutMs: number,
  ): Promise<Responses[Name]> {
    const { path, requestSerialize, responseDeserialize } = methodDefinition(method);
    try {
      return await new Promise((resolve, reject) => {
        this.#client.makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          this.#metadata(),
          { deadline: Date.now() + timeoutMs },
          (error, response) => (error ? reject(error) : resolve(response!)),
        );
      });
    } catch (error) {
      const { code, message, details = message } = error as ServiceError;
      const reason =
        code === status.DEADLINE_EXCEEDED
          ? `no response within ${timeoutMs} ms`
          : details.replace(
              /^No connection established\. Last error: (?:Error: )?|\s*\. Resolution note:.*$/gs,
              '',
            );
      const kind = classify(code, details);
      throw new EtcdError(
        kind,
        `etcd at ${this.#address}: ${reason}${kind === 'no-space' ? NO_SPACE_ADVICE : ''}`,
      );
    }
  }

  #metadata(): Metadata {
    const metadata = new Metadata();
    // A member without a leader then fails calls and ends watches instead of leaving them waiting.
    metadata.set('hasleader', 'true');
    if (this.#token) metadata.set('token', this.#token);
    return metadata;
  }
}

function classify(code: status, details: string): EtcdErrorCode {
  if (details.includes('lease not found')) return 'lease-not-found';
  if (details.includes('database space exceeded')) return 'no-space';
  if (details.includes('has been compacted')) return 'compacted';
  if (
    code === status.PERMISSION_DENIED ||
    details.includes('authentication failed') ||
    STALE_TOKEN.test(details)
  )
    return 'denied';
  return code === status.INVALID_ARGUMENT || details.includes('larger than max') ? 'invalid' : 'unavailable';
}
