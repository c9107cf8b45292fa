// A backup target under a prefix of an S3 bucket.

import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import { S3Client, type S3Response } from './s3-client.ts';
import { errorCodeOf, parseListing } from './s3-xml.ts';
import {
  type BackupTarget,
  type ByteRange,
  checkKey,
  checkSize,
  isKey,
  type StoredObject,
  TargetError,
  type TargetOptions,
  TransferInterrupted,
} from './target.ts';

const FULL_PATTERN = /StorageFull|Quota|CapExceeded/;
/** Only a repeated upload gives an object a second version. */
const VERSIONS_MAX = 10;
/** AWS refuses to delete a version with 403, and MinIO a locked one with 400. */
const VERSION_REFUSALS = [400, 403, 405, 501];
const ADVICE = new Map([
  ['NoSuchBucket', 'create the bucket'],
  ['InvalidAccessKeyId', 'check the access key ID'],
  ['SignatureDoesNotMatch', 'check the secret access key'],
  ['ExpiredToken', 'renew the session token'],
  ['AccessDenied', 'the key needs permission to list the bucket and to get, put and delete objects'],
  ['AuthorizationHeaderMalformed', 'check the region'],
  ['PermanentRedirect', 'check the region'],
]);

export class S3Target implements BackupTarget {
  readonly #client: S3Client;
  hasKeptVersion = false;
  /** Empty, or ending with `/`. */
  readonly #prefix: string;
  #acceptsConditions = true;
  readonly #isArchive: boolean;
  readonly #versions: Pick<TargetOptions, 'oldVersions' | 'onVersionKept'>;

  /** @throws TargetError invalid */
  constructor(url: URL, options: TargetOptions) {
    this.#client = new S3Client(url.hostname, options);
    this.#isArchive = options.isArchive === true;
    this.#versions = { oldVersions: options.oldVersions, onVersionKept: options.onVersionKept };
    const prefix = url.pathname.replace(/^\/|\/$/g, '');
    if (prefix !== '' && !isKey(prefix))
      throw new TargetError(
        'invalid',
        'the prefix of an S3 URL must be up to 8 names of letters, digits and "_.+=-", separated by "/"',
      );
    this.#prefix = prefix && `${prefix}/`;
  }

  async put(key: string, body: Uint8Array, signal?: AbortSignal): Promise<void> {
    if (CHECKS_BUFFERS) assertNotFreed(body);
    checkSize(key, body.length);
    const exists = new TargetError('exists', `object ${key} already exists in ${this.#location}`);
    // Some servers accept If-None-Match and ignore it. A sink detects them by writing an object twice.
    if (!this.#isArchive && (await this.#head(key, signal))) throw exists;
    const request = { method: 'PUT', path: this.#pathOf(key), body } as const;
    let response = this.#acceptsConditions
      ? await this.#client.send({ ...request, headers: { 'If-None-Match': '*' } }, signal)
      : undefined;
    if (response?.status === 501 && this.#isArchive)
      throw new TargetError(
        'invalid',
        `${this.#location} refuses If-None-Match; use a server with conditional writes`,
      );
    if (response === undefined || response.status === 501) {
      this.#acceptsConditions = false;
      response = await this.#client.send(request, signal);
    }
    if (response.status === 200) return;
    if (response.status !== 412) throw this.#errorOf(response, `writing ${key}`);
    // After a lost response, the existing object may be this call's own.
    if (!response.isRetry || !(await this.#read(key, undefined, signal))?.equals(body)) throw exists;
  }

  async get(key: string, range?: ByteRange, signal?: AbortSignal): Promise<Buffer> {
    const bytes = await this.#read(key, range, signal);
    if (bytes !== undefined) return bytes;
    throw new TargetError('missing', `object ${key} does not exist in ${this.#location}`);
  }

  async *list(prefix: string, signal?: AbortSignal, after = ''): AsyncGenerator<StoredObject> {
    checkKey(`${prefix}x`);
    const start = after && `&start-after=${encodeURIComponent(this.#prefix + after)}`;
    const query = `?list-type=2&prefix=${encodeURIComponent(this.#prefix + prefix)}`;
    for (let path = query + start; ;) {
      const response = await this.#client.send({ method: 'GET', path }, signal);
      if (response.status !== 200) throw this.#errorOf(response, 'listing objects');
      const page = parseListing(response.body);
      const next = page?.nextToken && `${query}&continuation-token=${encodeURIComponent(page.nextToken)}`;
      // Pruning must never take part of a listing for the whole.
      if (page === undefined || next === path)
        throw new TargetError('unavailable', `${this.#location} did not send a valid S3 listing`);
      for (const object of page.objects) {
        const key = object.key.slice(this.#prefix.length);
        if (isKey(key) && key > after) yield { ...object, key };
      }
      if (next === undefined) return;
      path = next;
    }
  }

  async delete(key: string, signal?: AbortSignal): Promise<void> {
    for (let count = 0; this.#versions.oldVersions === 'delete' && count < VERSIONS_MAX; count++) {
      const head = await this.#head(key, signal);
      if (head === undefined) return;
      const version = head.headers['x-amz-version-id'];
      if (typeof version !== 'string') break;
      const response = await this.#sendDelete(key, `?versionId=${encodeURIComponent(version)}`, signal);
      // Object Lock, or a key without that right, must not stop a sink.
      if (this.#isArchive && VERSION_REFUSALS.includes(response.status)) break;
      this.#checkDeletion(key, response);
    }
    this.#checkDeletion(key, await this.#sendDelete(key, '', signal));
  }

  async close(): Promise<void> {
    this.#client.close();
  }

  get #location(): string {
    return `${this.#client.url}${this.#prefix}`;
  }

  #pathOf(key: string): string {
    checkKey(key);
    return (this.#prefix + key).split('/').map(encodeURIComponent).join('/');
  }

  #sendDelete(key: string, query: string, signal?: AbortSignal): Promise<S3Response> {
    return this.#client.send({ method: 'DELETE', path: this.#pathOf(key) + query }, signal);
  }

  #checkDeletion(key: string, response: S3Response): void {
    if (response.status >= 300 && !['NoSuchKey', 'NoSuchVersion'].includes(errorCodeOf(response.body)))
      throw this.#errorOf(response, `deleting ${key}`);
    this.hasKeptVersion = response.headers['x-amz-delete-marker'] === 'true';
    if (this.hasKeptVersion) this.#versions.onVersionKept?.();
  }

  /** Undefined if the object or its bucket does not exist. */
  async #head(key: string, signal?: AbortSignal): Promise<S3Response | undefined> {
    const response = await this.#client.send({ method: 'HEAD', path: this.#pathOf(key) }, signal);
    if (response.status === 404) return undefined;
    // Only the response to a GET has an error code.
    const exists = response.status === 200 || (await this.#read(key, { offset: 0, length: 1 }, signal));
    return exists ? response : undefined;
  }

  /** Continues a range where its connection broke. */
  async #read(key: string, range: ByteRange | undefined, signal?: AbortSignal): Promise<Buffer | undefined> {
    let { offset = 0, length = Infinity } = range ?? {};
    const parts: Buffer[] = [];
    for (;;) {
      const headers = range ? { Range: `bytes=${offset}-${offset + Math.max(1, length) - 1}` } : {};
      const response = await this.#client.send({ method: 'GET', path: this.#pathOf(key), headers }, signal);
      const { status, body, isPartial } = response;
      if (status === 416) break;
      if (status !== 200 && status !== 206) {
        if (errorCodeOf(response.body) === 'NoSuchKey') return undefined;
        throw this.#errorOf(response, `reading ${key}`);
      }
      // With status 200, rclone sends the range, and a server that ignores ranges sends the whole object.
      const stated = /^bytes (\d+)-/.exec(response.headers['content-range'] ?? '')?.[1];
      const skipped = offset - Number(stated ?? (status === 206 ? offset : 0));
      const part = body.subarray(skipped, skipped + length);
      if (skipped < 0 || (isPartial && part.length === 0))
        throw new TargetError('unavailable', `${this.#location} sent the wrong range of ${key}`);
      parts.push(part);
      offset += part.length;
      length -= part.length;
      if (!isPartial || length === 0) break;
    }
    return parts.length === 1 ? parts[0] : Buffer.concat(parts);
  }

  /** Takes only the code from the response, because the rest can repeat the access key ID and session token. */
  #errorOf(response: S3Response, action: string): TargetError {
    const { status } = response;
    const code = errorCodeOf(response.body);
    const advice = ADVICE.has(code) ? `; ${ADVICE.get(code)}` : '';
    const message = `${action} in ${this.#location} failed with HTTP ${`${status} ${code}`.trim()}${advice}`;
    if (status === 408 || status === 413 || code === 'RequestTimeout')
      return new TransferInterrupted(message);
    if (status === 507 || FULL_PATTERN.test(code)) return new TargetError('full', message);
    return new TargetError(status === 401 || status === 403 ? 'denied' : 'unavailable', message);
  }
}
