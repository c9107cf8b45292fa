// Tells whether a silent client is still receiving a large message. Firmware with one thread sends no PINGREQ meanwhile.
import { SOCKET_MEMORY } from '../../../net/socket-memory.ts';
import type { Clock } from '../../../port/index.ts';
import type { Output } from './output.ts';

const PROGRESS_BYTES_MIN = 1024;
/** Reading the kernel's queues takes time for every socket, so clients that time out together share a sample. */
const SAMPLE_AGE_MAX_MS = 1000;

export type WatchedOutput = Pick<Output, 'sink' | 'writtenBytes' | 'largeMessageEnd'>;

const samples = new WeakMap<Clock, { readonly atMs: number; readonly queues: WeakMap<object, number> }>();

/** Covers one silence of the client. */
export class DownloadWatch {
  /** The output that the client had acknowledged at the previous call. */
  #receivedBytes: number | undefined;

  /** The first call cannot see progress, so a client that dies during a download gets one more timeout. */
  isAdvancing(output: WatchedOutput, clock: Clock): boolean {
    if (output.largeMessageEnd === 0) return false;
    const previous = this.#receivedBytes;
    const receivedBytes = output.writtenBytes - queuedBytesOf(output, clock);
    this.#receivedBytes = receivedBytes;
    if (previous === undefined) return receivedBytes < output.largeMessageEnd;
    return previous < output.largeMessageEnd && receivedBytes - previous >= PROGRESS_BYTES_MIN;
  }
}

function queuedBytesOf({ sink }: WatchedOutput, clock: Clock): number {
  const atMs = clock.monotonic();
  let sample = samples.get(clock);
  if (sample === undefined || atMs - sample.atMs >= SAMPLE_AGE_MAX_MS) {
    sample = { atMs, queues: SOCKET_MEMORY.sendQueues() };
    samples.set(clock, sample);
  }
  return sample.queues.get(sink) ?? 0;
}
