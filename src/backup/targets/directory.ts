// A backup target in a directory. A child process makes the file system calls: on a hung mount they would occupy
// libuv's thread pool, which the hub's writes need, and any blocked thread would keep the hub from exiting.

import { assertNotFreed, CHECKS_BUFFERS } from '../../../storage/base/free-buffer.ts';
import type { WorkerProcess } from '../../../storage/base/relayed-process.ts';
import { startWorkerProcess } from '../../../storage/base/start-worker.ts';
import type { FileReply, FileRequest } from './directory.worker.ts';
import { type DirectorySettings, type directoryFiles, nameOf } from './directory-files.ts';
import {
  type BackupTarget,
  type ByteRange,
  checkKey,
  checkSize,
  DEFAULT_TIMEOUT_MS,
  isKey,
  type StoredObject,
  TargetError,
  type TargetOptions,
} from './target.ts';

const IDLE_MS = 15_000;
const DEFAULT_LOCAL_RESERVE_BYTES = 1024 * 1024 * 1024;
/** A file operation reports no progress, so its timeout grows with its size: 64 kB/s. */
const SLOWEST_BYTES_PER_MS = 64;

type Files = typeof directoryFiles;
type ParametersOf<Method extends keyof Files> =
  Parameters<Files[Method]> extends [unknown, ...infer Rest] ? Rest : never;

export class DirectoryTarget implements BackupTarget {
  #settings: DirectorySettings;
  readonly #timeoutMs: number;
  readonly #pending = new Map<number, { settle(reply: Omit<FileReply, 'id'>): void; byteSize: number }>();
  #onSharedDisk: TargetOptions['onSharedDisk'];
  #child: WorkerProcess | undefined;
  /** Killed after a timeout but still blocked in the kernel. No other is started until it exits. */
  #stuckChild: WorkerProcess | undefined;
  #timer: NodeJS.Timeout | undefined;
  #nextId = 0;
  #isClosed = false;

  constructor(root: string, options: TargetOptions) {
    const { localDirectories = [], localReserveBytes = DEFAULT_LOCAL_RESERVE_BYTES } = options;
    this.#settings = { root, localDirectories, localReserveBytes, isArchive: options.isArchive };
    this.#timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    this.#onSharedDisk = options.onSharedDisk;
  }

  async put(key: string, bytes: Uint8Array, signal?: AbortSignal): Promise<void> {
    checkKey(key);
    if (CHECKS_BUFFERS) assertNotFreed(bytes);
    checkSize(key, bytes.length);
    const sharedWith = await this.#call('put', [key, bytes], signal, bytes.length);
    if (sharedWith === undefined) {
      this.#settings = { ...this.#settings, wasOnOtherDisk: true };
      return;
    }
    this.#onSharedDisk?.(sharedWith);
    this.#onSharedDisk = undefined;
  }

  async get(key: string, range?: ByteRange, signal?: AbortSignal): Promise<Buffer> {
    checkKey(key);
    return this.#call('get', [key, range], signal, range?.length);
  }

  async *list(prefix: string, signal?: AbortSignal, after = ''): AsyncGenerator<StoredObject> {
    checkKey(`${prefix}x`);
    for (const entry of await this.#call('entries', [prefix, after], signal)) {
      if (isKey(entry.key) && entry.key > after) yield entry;
      else if (entry.key.endsWith('/') && isKey(`${entry.key}x`)) yield* this.list(entry.key, signal, after);
    }
  }

  async delete(key: string, signal?: AbortSignal): Promise<void> {
    checkKey(key);
    await this.#call('delete', [key], signal);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    this.#stop('is closed');
  }

  #call<Method extends keyof Files>(
    method: Method,
    parameters: ParametersOf<Method>,
    signal: AbortSignal | undefined,
    byteSize = 0,
  ): Promise<Awaited<ReturnType<Files[Method]>>> {
    return new Promise((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.#isClosed || this.#stuckChild !== undefined) {
        const state = this.#isClosed ? 'is closed' : 'still does not respond';
        throw new TargetError('unavailable', `${nameOf(this.#settings)} ${state}`);
      }
      const request: FileRequest = { id: this.#nextId++, method, settings: this.#settings, parameters };
      this.#child ??= this.#start();
      // An aborted request stays pending, so that it still times out.
      const abort = (): void => reject(signal?.reason);
      signal?.addEventListener('abort', abort);
      const settle = ({ result, error }: Omit<FileReply, 'id'>): void => {
        signal?.removeEventListener('abort', abort);
        if (error === undefined) resolve(result as Awaited<ReturnType<Files[Method]>>);
        else reject(new TargetError(error.code, error.message));
      };
      this.#pending.set(request.id, { settle, byteSize });
      if (this.#pending.size === 1 || byteSize > 0) this.#restartTimer();
      this.#child.send?.(request, () => {}); // a failure is followed by "exit" or "error"
    });
  }

  #start(): WorkerProcess {
    const child = startWorkerProcess('src/backup/targets/directory.worker', []);
    child.stderr?.destroy?.();
    // The timer keeps the hub's process alive while a request is pending.
    child.unref();
    child.channel?.unref();
    child.on('message', (reply: FileReply) => {
      if (this.#child !== child) return;
      this.#pending.get(reply.id)?.settle(reply);
      this.#pending.delete(reply.id);
      this.#restartTimer();
    });
    const onEnd = (cause: unknown): void => {
      if (this.#stuckChild === child) this.#stuckChild = undefined;
      if (this.#child === child) this.#stop(`is not accessible: its helper process ended (${cause})`);
    };
    return child.on('error', onEnd).on('exit', (code, signal) => onEnd(signal ?? code));
  }

  #restartTimer(): void {
    clearTimeout(this.#timer);
    if (this.#pending.size === 0) {
      this.#timer = setTimeout(() => this.#stop('is idle'), IDLE_MS).unref();
      return;
    }
    let timeoutMs = this.#timeoutMs;
    for (const { byteSize } of this.#pending.values()) timeoutMs += byteSize / SLOWEST_BYTES_PER_MS;
    this.#timer = setTimeout(() => {
      this.#stuckChild = this.#child;
      this.#stop(`did not respond within ${Math.round(timeoutMs)} ms; check its mount`);
    }, timeoutMs);
  }

  #stop(state: string): void {
    clearTimeout(this.#timer);
    this.#child?.kill('SIGKILL');
    this.#child = undefined;
    const message = `${nameOf(this.#settings)} ${state}`;
    for (const { settle } of this.#pending.values()) settle({ error: { code: 'unavailable', message } });
    this.#pending.clear();
  }
}
