// Keeps two benchmark processes in step, so that changes in the machine's speed affect them equally.
import { appendFileSync, statSync } from 'node:fs';
import { until } from '../../helpers/wait.ts';

const PROCESSES = 2;

/**
 * Returns a function that waits until the other process has called its own as often.
 * @param file gets one byte for each call, and must not exist yet. Without it, nothing waits.
 */
export function rendezvous(file: string | undefined, timeoutMs: number): () => Promise<void> {
  let calls = 0;
  return async () => {
    if (file === undefined) return;
    appendFileSync(file, '.');
    calls++;
    await until('the other run has caught up', () => statSync(file).size >= PROCESSES * calls, timeoutMs);
  };
}
