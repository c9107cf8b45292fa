// POLYLOG_TEST_IO_THREADS=N runs the listeners that the test helpers start on N I/O threads.
import { IoThreads } from '../../protocols/net/threads/io-threads.ts';
import type { Hub } from '../../protocols/port/index.ts';

export const TEST_IO_THREADS = Number(process.env['POLYLOG_TEST_IO_THREADS'] ?? 0);

/** For a front end or listener that a test creates without a broker. */
export function testSocketSource({ clock, log }: Pick<Hub, 'clock' | 'log'>): IoThreads | undefined {
  return TEST_IO_THREADS > 0 ? new IoThreads(TEST_IO_THREADS, clock, log) : undefined;
}

let keepsDefault = false;

/** Leaves the thread count of hub processes to `polylog start`, whose defaults the benchmarks measure. */
export function keepDefaultIoThreads(): void {
  keepsDefault = TEST_IO_THREADS === 0;
}

/** Arguments for this checkout's `polylog start`, which make its thread count independent of the machine. */
export function ioThreadsArguments(): string[] {
  return keepsDefault ? [] : ['--set', `server.io_threads=${TEST_IO_THREADS}`];
}
