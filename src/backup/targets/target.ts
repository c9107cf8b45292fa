// The object store that holds restore points, or the files of a Parquet sink. See README.md.

export const OBJECT_BYTES_MAX = 1024 * 1024 * 1024;
export const DEFAULT_TIMEOUT_MS = 60_000;

const KEY_PATTERN = /^\w[\w.+=-]{0,199}(?:\/\w[\w.+=-]{0,199}){0,7}$/;

export interface StoredObject {
  readonly key: string;
  readonly size: number;
  /** By the target's clock. */
  readonly modifiedMs: number;
}

export interface ByteRange {
  readonly offset: number;
  readonly length: number;
}

/**
 * Keys are up to eight names joined by `/`. A name has letters, digits and `_.+=-`, and starts with a letter, digit or `_`.
 * Every method rejects with a {@link TargetError}, or with the signal's reason. A `put` or `delete` that was aborted or
 * was `unavailable` may still take effect.
 */
export interface BackupTarget {
  /** Stores a whole object durably, or nothing. Rejects with `exists` instead of overwriting. */
  put(key: string, bytes: Uint8Array, signal?: AbortSignal): Promise<void>;
  /** Returns fewer bytes than `range.length` if the object ends earlier. Rejects with `missing` if there is no such object. */
  get(key: string, range?: ByteRange, signal?: AbortSignal): Promise<Buffer>;
  /** Yields the objects whose keys start with `prefix`, in byte order of their keys. It omits the keys up to `after`. */
  list(prefix: string, signal?: AbortSignal, after?: string): AsyncIterable<StoredObject>;
  /** Succeeds if the object does not exist. */
  delete(key: string, signal?: AbortSignal): Promise<void>;
  /** Whether the last object that was deleted remains as an old version. */
  readonly hasKeptVersion?: boolean;
  /** Fails the calls in progress. It does not wait for the target. */
  close(): Promise<void>;
}

export interface TargetOptions {
  /**
   * For a sink's files. A `put` then fails with `invalid` unless the store itself prevents overwriting, even by a concurrent
   * writer. New files and folders take the group and read permissions of a target directory. A version that may not be
   * deleted stays.
   */
  readonly isArchive?: boolean | undefined;
  /** How long the target may make no progress before a call fails. */
  readonly timeoutMs?: number | undefined;
  /** Directory targets: the hub's data directory and volumes. A target on one of their disks leaves `localReserveBytes` free. */
  readonly localDirectories?: readonly string[] | undefined;
  readonly localReserveBytes?: number | undefined;
  /** Directory targets: called once if objects are written to the disk of this one of `localDirectories`. */
  readonly onSharedDisk?: ((localDirectory: string) => void) | undefined;
  /** S3: the URL of a server other than AWS. One of this and `region` is required. */
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
  /** S3: where the bucket's name goes in a URL of `endpoint`. Defaults to `path`. */
  readonly addressing?: string | undefined;
  /** S3: whether a deletion removes all versions of an object. */
  readonly oldVersions?: 'keep' | 'delete' | undefined;
  /** S3: called when a deleted object remains as an old version. */
  readonly onVersionKept?: (() => void) | undefined;
  /** S3: how long to repeat a request after temporary errors, once the server has answered any. Otherwise it is tried three times. */
  readonly retryMs?: number | undefined;
  /** S3: called when a request needs more than three attempts. */
  readonly onRetry?: ((reason: string) => void) | undefined;
  /** S3: `aws` takes the credentials from AWS's provider chain, instead of the keys below. */
  readonly credentials?: 'keys' | 'aws' | undefined;
  readonly accessKeyId?: string | undefined;
  readonly secretAccessKey?: string | undefined;
  readonly sessionToken?: string | undefined;
  /** S3: PEM certificates to trust instead of Node's. */
  readonly ca?: string | Buffer | undefined;
}

/** The message never contains credentials. */
export class TargetError extends Error {
  /** `missing` concerns one object. A missing directory or bucket is `unavailable`. */
  readonly code: 'exists' | 'missing' | 'full' | 'denied' | 'unavailable' | 'invalid';

  constructor(code: TargetError['code'], message: string) {
    super(message);
    this.name = 'TargetError';
    this.code = code;
  }
}

/** A transfer began but did not finish, so a smaller one may succeed. */
export class TransferInterrupted extends TargetError {
  constructor(message: string) {
    super('unavailable', message);
  }
}

export function isKey(key: string): boolean {
  return KEY_PATTERN.test(key);
}

export function checkKey(key: string): void {
  if (!isKey(key)) throw new TargetError('invalid', `invalid object key ${JSON.stringify(key)}`);
}

export function checkSize(key: string, byteSize: number): void {
  if (byteSize > OBJECT_BYTES_MAX)
    throw new TargetError('invalid', `object ${key} is larger than ${OBJECT_BYTES_MAX} bytes`);
}
