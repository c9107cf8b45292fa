// The kernel's buffers for the sockets of all listeners. A cgroup counts them as memory of the process, but Node does not
// see them: megabytes can wait for a client before a write blocks.
import { fstatSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { noteMissing } from '../../storage/base/node-internals.ts';
import { timers } from '../../storage/base/timers.ts';

/** A socket with less is not worth closing. */
const QUEUED_BYTES_MIN = 4096;
const PAUSED_RETRY_MS = 50;

export interface KernelQueues {
  /** Output that the client has not acknowledged. */
  readonly sendBytes: number;
  /** Input that the hub has not read. */
  readonly receiveBytes: number;
}

export interface BufferedSocket extends KernelQueues {
  readonly inode: number;
  /** The stream that the protocol writes to. */
  readonly stream: object;
  readonly listener: string;
  readonly remoteAddress: string | undefined;
  reset(): void;
}

export class SocketMemory {
  /** While this is set, large MQTT output waits in the process, where the output budget applies. */
  isOutputPaused = false;
  /** Each function finds a listener's sockets among the queues, which are keyed by inode. */
  readonly listeners = new Set<(queues: ReadonlyMap<number, KernelQueues>) => BufferedSocket[]>();
  /** Checks the memory, and returns the output after which it must be called again. Writes can outrun any timer. */
  check: (() => number) | undefined;
  #bytesUntilCheck = 0;
  readonly #paused: (() => void)[] = [];
  #isRetryDue = false;

  /** Calls `resume` once the output is no longer paused. Writers resume in order, until one of them pauses it again. */
  afterPause(resume: () => void): void {
    this.#paused.push(resume);
    this.#retryLater();
  }

  #retryLater(): void {
    if (this.#isRetryDue) return;
    this.#isRetryDue = true;
    timers.setTimeout(() => {
      this.#isRetryDue = false;
      for (let left = this.#paused.length; left > 0 && !this.isOutputPaused; left--) this.#paused.shift()!();
      if (this.#paused.length > 0) this.#retryLater();
    }, PAUSED_RETRY_MS);
  }

  /** Call after a write. This can close any client's socket. */
  noteOutput(bytes: number): void {
    if (this.check === undefined) return;
    this.#bytesUntilCheck -= bytes;
    if (this.#bytesUntilCheck <= 0) this.#bytesUntilCheck = this.check();
  }

  /** Takes time for every socket of the network namespace. Empty except on Linux. */
  findBuffered(): BufferedSocket[] {
    const queues = new Map([...readQueues('/proc/self/net/tcp'), ...readQueues('/proc/self/net/tcp6')]);
    return queues.size === 0 ? [] : [...this.listeners].flatMap((find) => find(queues));
  }

  /** The unacknowledged output of the sockets that {@link findBuffered} finds, by their streams. */
  sendQueues(): WeakMap<object, number> {
    return new WeakMap(this.findBuffered().map(({ stream, sendBytes }) => [stream, sendBytes]));
  }
}

/** Shared by all hubs of the process, like its cgroup. */
export const SOCKET_MEMORY = new SocketMemory();

/** Matches `tx_queue:rx_queue` and the inode; see proc_net_tcp.rst in the kernel's documentation. */
const QUEUE_FIELDS = / ([\dA-F]{8}):([\dA-F]{8}) \S+ \S+ +\d+ +\d+ (\d+)/g;

function* readQueues(path: string): Generator<[number, KernelQueues]> {
  let table: string;
  try {
    table = readFileSync(path, 'latin1');
  } catch {
    return;
  }
  for (const [, send, receive, inode] of table.matchAll(QUEUE_FIELDS)) {
    const queues = { sendBytes: Number.parseInt(send!, 16), receiveBytes: Number.parseInt(receive!, 16) };
    if (queues.sendBytes + queues.receiveBytes >= QUEUED_BYTES_MIN) yield [Number(inode), queues];
  }
}

/**
 * Closes with RST, which frees the buffers. After an ordinary close, the kernel keeps trying to send them for minutes.
 * @param writer the TLS socket that wraps `tcp`, or else `tcp`
 */
export function resetSocket(tcp: Socket, writer: Socket): void {
  // libuv refuses a reset while a shutdown is pending, and Node then never closes the descriptor.
  const isShuttingDown = writer.writableEnded && !writer.writableFinished && writer.writableLength === 0;
  if (!isShuttingDown && !tcp.destroyed && !writer.destroyed) tcp.resetAndDestroy();
  writer.destroy();
}

export function descriptorOf(socket: Socket): number | undefined {
  const { _handle: handle } = socket as { _handle?: { fd?: number } | null };
  const descriptor = handle?.fd;
  // A closed socket has a null handle.
  if (descriptor === undefined && handle !== null) noteMissing('Socket._handle.fd');
  return descriptor;
}

/** Returns −1 if the descriptor has been closed. */
export function inodeOf(descriptor = -1): number {
  try {
    return fstatSync(descriptor).ino;
  } catch {
    return -1;
  }
}
