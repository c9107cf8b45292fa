// Signed requests to one S3 bucket. It follows no redirect, and asks no credential service unless `credentials` says so.
import { createHash } from 'node:crypto';
import http from 'node:http';
import https from 'node:https';
import { isIP } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import aws4 from 'aws4';
import { connectAttempts } from '../../../protocols/net/connect-attempts.ts';
import { yieldIfDue } from '../../../storage/base/scheduler.ts';
import { AwsRole } from './aws-role.ts';
import { errorCodeOf } from './s3-xml.ts';
import {
  DEFAULT_TIMEOUT_MS,
  OBJECT_BYTES_MAX,
  TargetError,
  type TargetOptions,
  TransferInterrupted,
} from './target.ts';

const RETRY_DELAYS_MS = [50, 500, 1000, 2000, 5000];
/** Further retries need `retryMs`. */
const QUICK_RETRIES = 2;
/** A broken download counts as progress from this size. */
const PARTIAL_BYTES_MIN = 1024;
/** 409 reports a concurrent conditional write. */
const RETRIED_STATUSES = [408, 409, 429, 500, 502, 503, 504];
/** With these, S3 refuses credentials that have expired or were revoked. */
const STALE_CREDENTIALS = ['ExpiredToken', 'TokenRefreshRequired', 'InvalidToken', 'InvalidAccessKeyId'];
const HASH_SLICE_BYTES = 256 * 1024;
/** S3 refuses signatures that are 15 minutes off. */
const CLOCK_SKEW_MS_MAX = 5 * 60_000;

export interface S3Request {
  readonly method: 'GET' | 'HEAD' | 'PUT' | 'DELETE';
  /** Percent-encoded and relative to the bucket, with any query. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

export interface S3Response {
  readonly status: number;
  readonly headers: http.IncomingHttpHeaders;
  readonly body: Buffer;
  /** Whether the connection broke during the body of a range. */
  readonly isPartial: boolean;
  /** Whether an earlier attempt may have taken effect. */
  readonly isRetry: boolean;
}

/** The URL of a bucket, ending with `/`. @throws TargetError invalid */
export function bucketUrl(bucket: string, { endpoint, region, addressing = 'path' }: TargetOptions): URL {
  if (!/^[a-z\d][\w.-]{1,254}$/i.test(bucket))
    throw new TargetError('invalid', 'the backup URL has no valid bucket name; use s3://BUCKET/PREFIX');
  if (region !== undefined && !/^[\w-]{1,63}$/.test(region))
    throw new TargetError('invalid', 'the S3 region must be a name such as eu-west-1');
  if (endpoint === undefined) {
    if (region === undefined)
      throw new TargetError(
        'invalid',
        'an S3 target needs a region for AWS, or the endpoint of another server',
      );
    const host = `s3.${region}.amazonaws.com${region.startsWith('cn-') ? '.cn' : ''}`;
    // AWS's wildcard certificate does not cover a name with dots.
    return new URL(/^[a-z\d-]+$/.test(bucket) ? `https://${bucket}.${host}/` : `https://${host}/${bucket}/`);
  }
  const url = /^https?:\/\//i.test(endpoint) && URL.canParse(endpoint) ? new URL(endpoint) : undefined;
  if (url === undefined || url.username + url.password + url.search + url.hash !== '')
    throw new TargetError('invalid', 'the S3 endpoint must be https://HOST[:PORT] or http://HOST[:PORT]');
  const base = url.pathname.replace(/\/$/, '');
  if (addressing === 'path') return new URL(`${base}/${bucket}/`, url);
  if (addressing !== 'virtual-host')
    throw new TargetError('invalid', 'the S3 addressing must be "path" or "virtual-host"');
  if (isIP(url.hostname) !== 0 || url.hostname.startsWith('['))
    throw new TargetError(
      'invalid',
      'virtual-host addressing needs an S3 endpoint with a host name, not an IP address',
    );
  return new URL(`${url.protocol}//${bucket}.${url.host}${base}/`);
}

export class S3Client {
  readonly url: URL;
  readonly #region: string;
  readonly #credentials: aws4.Credentials | AwsRole;
  readonly #timeoutMs: number;
  readonly #agent: http.Agent;
  /** The server's time minus the local time, once a request was refused for it. */
  #clockOffsetMs = 0;
  #isClosed = false;
  /** Until then, a failure more likely comes from a wrong endpoint than from the link. */
  #hasAnswered = false;
  readonly #retries: Pick<TargetOptions, 'retryMs' | 'onRetry'>;

  /** @throws TargetError invalid */
  constructor(bucket: string, options: TargetOptions) {
    const { ca } = options;
    this.url = bucketUrl(bucket, options);
    this.#retries = { retryMs: options.retryMs, onRetry: options.onRetry };
    this.#region = options.region ?? 'us-east-1';
    this.#timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    this.#credentials =
      options.credentials === 'aws' ? new AwsRole(this.#region, this.#timeoutMs) : keysOf(options);
    const agentOptions = { keepAlive: true, ...connectAttempts(this.#timeoutMs) };
    this.#agent =
      this.url.protocol === 'https:'
        ? new https.Agent({ ...agentOptions, ...(ca && { ca }) })
        : new http.Agent(agentOptions);
  }

  /** Retries lost connections and temporary errors. @throws TargetError unavailable, or the signal's reason */
  async send(request: S3Request, signal: AbortSignal | undefined): Promise<S3Response> {
    const headers = { ...request.headers, ...(request.body && (await contentHeaders(request.body))) };
    const deadlineMs = performance.now() + (this.#retries.retryMs ?? 0);
    const isPatient = (): boolean => this.#hasAnswered && performance.now() < deadlineMs;
    for (let attempt = 0; ; attempt++) {
      let reason: string;
      signal?.throwIfAborted();
      if (this.#isClosed) throw new TargetError('unavailable', `the connection to ${this.url} is closed`);
      try {
        const source = this.#credentials;
        const credentials = source instanceof AwsRole ? await source.credentials(signal) : source;
        const response = await this.#exchange({ ...request, headers }, credentials, signal);
        const { status } = response;
        this.#hasAnswered = true;
        const offsetMs = Date.parse(response.headers.date ?? '') - Date.now();
        const isSkewed = status === 403 && Math.abs(offsetMs - this.#clockOffsetMs) > CLOCK_SKEW_MS_MAX;
        if (isSkewed) this.#clockOffsetMs = offsetMs;
        const isStale = source instanceof AwsRole && refusesCredentials(request, response);
        if (isStale) source.forget();
        const isTemporary = isSkewed || isStale || RETRIED_STATUSES.includes(status);
        if (!isTemporary || (attempt >= QUICK_RETRIES && !isPatient()))
          return { ...response, isRetry: attempt > 0 };
        reason = `${this.url} answered with HTTP ${status}`;
      } catch (error) {
        signal?.throwIfAborted();
        if (error instanceof TargetError && (error.code === 'invalid' || !isPatient())) throw error;
        const { message, code } = error as NodeJS.ErrnoException;
        reason = error instanceof TargetError ? message : `${this.url}: ${message || code}`;
        if (attempt >= QUICK_RETRIES && !isPatient()) throw failureOf(request, reason);
      }
      if (attempt === QUICK_RETRIES) this.#retries.onRetry?.(reason);
      const delayMs = RETRY_DELAYS_MS[attempt] ?? RETRY_DELAYS_MS.at(-1);
      await delay(delayMs, undefined, { signal }).catch(() => {}); // the next attempt throws the reason
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#agent.destroy();
  }

  #exchange(
    { method, path, headers, body }: S3Request,
    credentials: aws4.Credentials,
    signal: AbortSignal | undefined,
  ): Promise<Omit<S3Response, 'isRetry'>> {
    const date = new Date(Date.now() + this.#clockOffsetMs).toISOString().replace(/[:-]|\.\d+/g, '');
    const signed = aws4.sign(
      {
        service: 's3',
        region: this.#region,
        host: this.url.host,
        method,
        path: this.url.pathname + path,
        headers: { ...headers, 'X-Amz-Date': date },
      },
      credentials,
    );
    const options = { method, path: signed.path, headers: signed.headers, agent: this.#agent, signal };
    return new Promise((resolve, reject) => {
      const transport = this.url.protocol === 'https:' ? https : http;
      const request = transport.request(this.url, { ...options, timeout: this.#timeoutMs });
      const fail = (error: Error): void => {
        reject(error);
        request.destroy();
      };
      let onBroken: (error: Error) => void = fail;
      request.on('error', (error) => onBroken(error));
      request.on('timeout', () =>
        onBroken(failureOf({ method }, `${this.url} did not respond within ${this.#timeoutMs} ms`)),
      );
      request.on('response', (response) => {
        const chunks: Buffer[] = [];
        let byteSize = 0;
        const { statusCode: status = 0, headers } = response;
        const finish = (isPartial: boolean) =>
          resolve({ status, headers, body: Buffer.concat(chunks), isPartial });
        onBroken = (error) => {
          if (status < 300 && 'content-range' in headers && byteSize >= PARTIAL_BYTES_MIN) finish(true);
          fail(error);
        };
        response.on('error', onBroken);
        response.on('data', (chunk: Buffer) => {
          byteSize += chunk.length;
          if (byteSize <= OBJECT_BYTES_MAX) chunks.push(chunk);
          else fail(new TargetError('invalid', `${this.url} sent more than ${OBJECT_BYTES_MAX} bytes`));
        });
        response.on('end', () => finish(false));
      });
      request.end(body);
    });
  }
}

/** @throws TargetError invalid */
function keysOf({ accessKeyId, secretAccessKey, sessionToken }: TargetOptions): aws4.Credentials {
  if (!accessKeyId || !secretAccessKey)
    throw new TargetError('invalid', 'an S3 target needs an access key ID and a secret access key');
  if (/[^!-~]/.test(accessKeyId + (sessionToken ?? '')))
    throw new TargetError('invalid', 'the S3 access key ID and session token must be ASCII without spaces');
  return { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
}

/** The response to a HEAD has no error code. */
function refusesCredentials(
  { method }: S3Request,
  { status, body }: Pick<S3Response, 'status' | 'body'>,
): boolean {
  return method === 'HEAD' ? status === 400 : status >= 400 && STALE_CREDENTIALS.includes(errorCodeOf(body));
}

function failureOf({ method }: Pick<S3Request, 'method'>, message: string): TargetError {
  return method === 'PUT' ? new TransferInterrupted(message) : new TargetError('unavailable', message);
}

/** Both checksums, because some servers verify only one. Yields between slices, so that clients are not delayed. */
async function contentHeaders(body: Uint8Array): Promise<Record<string, string>> {
  const md5 = createHash('md5');
  const sha256 = createHash('sha256');
  for (let start = 0; start < body.length; start += HASH_SLICE_BYTES) {
    if (start > 0) await yieldIfDue('backup');
    for (const hash of [md5, sha256]) hash.update(body.subarray(start, start + HASH_SLICE_BYTES));
  }
  return {
    'Content-Length': String(body.length),
    'Content-Type': 'application/octet-stream',
    'Content-MD5': md5.digest('base64'),
    'X-Amz-Content-Sha256': sha256.digest('hex'),
  };
}
