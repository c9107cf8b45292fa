// Reads the counts of heap-report.cjs from a running hub.
import { join } from 'node:path';
import type { HubProcess } from '../../helpers/hub-process.ts';
import { until } from '../../helpers/wait.ts';
import type { HeapReport } from './target.ts';

/** Node's options for a hub that answers {@link requestHeapReport}. */
export const HEAP_REPORT_OPTIONS = ['--require', join(import.meta.dirname, 'heap-report.cjs')];

export async function requestHeapReport(hub: HubProcess): Promise<HeapReport> {
  const lines = (): string[] => hub.log().match(/^\{"event":"heap-report".*\}$/gm) ?? [];
  const earlierCount = lines().length;
  process.kill(hub.pid, 'SIGUSR2');
  await until('the hub has reported its heap', () => lines().length > earlierCount);
  return JSON.parse(lines().at(-1)!);
}
