// Runs a child process from a thread of its own. spawn() blocks its thread until the child has closed its copies of the
// open files, and on a network file system, closing a file with unwritten data waits for the server.
import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { deserialize, serialize } from 'node:v8';
import type { Worker } from 'node:worker_threads';

/** Each start that is blocked holds a thread, even after its caller has given up. */
const STARTS_MAX = 8;
let startCount = 0;

interface Handle {
  ref(): void;
  unref(): void;
}

/** The part of `ChildProcess` that a relay provides. Its events are `message`, `error`, `exit` and `close`. */
export interface WorkerProcess extends EventEmitter, Handle {
  /** Undefined if the process could not be started. */
  readonly pid?: number | undefined;
  readonly stderr: (EventEmitter & Partial<Handle> & { destroy?(): void }) | null;
  readonly channel?: Handle | null | undefined;
  send(message: object, onSent?: () => void): void;
  kill(signal: 'SIGKILL'): void;
}

export function hasNetworkMount(): boolean {
  try {
    return /^\S+ \S+ (nfs4?|cifs|smb3|ceph|fuse\.(glusterfs|sshfs)) /m.test(
      readFileSync('/proc/self/mounts', 'utf8'),
    );
  } catch {
    return false;
  }
}

export class RelayedProcess extends EventEmitter implements WorkerProcess {
  /** Only the thread knows the real ID. */
  readonly pid = Number.NaN;
  readonly stderr = new EventEmitter();
  readonly #thread: Worker;
  #isStarting = true;

  /** @param startThread starts relay.worker.ts */
  constructor(startThread: () => Worker) {
    super();
    if (startCount >= STARTS_MAX)
      throw new Error(`${startCount} helper processes are still starting; check the network mounts`);
    this.#thread = startThread();
    startCount++;
    this.#thread.on('error', (error) => this.emit('error', error)).on('exit', () => this.#endStart());
    this.#thread.on('message', (bytes: Uint8Array) => {
      const [event, ...values] = deserialize(bytes) as [string, ...unknown[]];
      this.#endStart();
      (event === 'data' ? this.stderr : this).emit(event, ...values);
    });
  }

  send(message: object): void {
    // postMessage() alone would turn each Buffer into a Uint8Array.
    this.#thread.postMessage(serialize(message));
  }

  kill(signal: 'SIGKILL'): void {
    this.#thread.postMessage(signal);
  }

  ref(): void {
    this.#thread.ref();
  }

  unref(): void {
    this.#thread.unref();
  }

  #endStart(): void {
    if (this.#isStarting) startCount--;
    this.#isStarting = false;
  }
}
