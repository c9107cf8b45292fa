// The `server.io_threads` setting.
import { availableParallelism } from 'node:os';
import * as z from 'zod';
import { MIB } from './value-kinds.ts';

export type IoThreadsSetting = number | 'auto';

const THREADS_MAX = 64;
/**
 * For each CPU second of the main thread, the threads need about two: near saturation, and while a fleet connects with
 * RSA-2048 and client certificates. A further thread would only take memory.
 */
const AUTO_THREADS_MAX = 2;
/** A thread takes tens of megabytes, which a small memory limit cannot spare. */
const MEMORY_BYTES_PER_THREAD = 512 * MIB;

/** An override or an interpolated variable gives the number as a string. */
export const ioThreadsSchema = z
  .union([z.number(), z.string()])
  .transform((input, context): IoThreadsSetting => {
    if (input === 'auto') return input;
    if (/^\d+$/.test(String(input)) && Number(input) <= THREADS_MAX) return Number(input);
    const message = `must be "auto" or an integer from 0 to ${THREADS_MAX}, not ${JSON.stringify(input)}`;
    context.issues.push({ code: 'custom', message, input });
    return z.NEVER;
  });

/** On two cores, a thread competes with the main thread, the thread pool and the garbage collector. */
export function automaticIoThreads(memoryBytes: number, cores = availableParallelism()): number {
  if (cores <= 2) return 0;
  return Math.floor(
    Math.min(AUTO_THREADS_MAX, Math.max(1, cores / 2), memoryBytes / MEMORY_BYTES_PER_THREAD),
  );
}
