// Measures a tab's responsiveness and heap while it tails a topic that receives 10,000 records per second.
import { setTimeout as delay } from 'node:timers/promises';
import { launchChromium } from '../browser/chromium.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import type { Bench, ProbeRun } from './probe.ts';

const BATCH_RECORDS = 500;
const BATCH_INTERVAL_MS = 50;
const WARM_UP_MS = 5000;
const MEASURED_MS = 20_000;

/** Records how late a 10 ms timer fires, which is also how long input would wait. */
const WATCH_DELAYS = `globalThis.delays = [];
(function tick(due) {
  delays.push(performance.now() - due);
  setTimeout(tick, 10, performance.now() + 10);
})(performance.now())`;

async function postRecords({ adminUrl }: HubProcess, topic: string, body: string): Promise<void> {
  const response = await fetch(`${adminUrl}/api/v1/topics/${topic}/records`, {
    method: 'POST',
    headers: { 'content-type': 'application/x-ndjson' },
    body,
  });
  const text = await response.text();
  if (!response.ok) throw new Error(text);
}

/** Returns the achieved records per second. */
async function produce(hub: HubProcess, durationMs: number): Promise<number> {
  const startMs = performance.now();
  let batches = 0;
  while (performance.now() - startMs < durationMs) {
    const line = JSON.stringify({ key: `fast/${batches}`, value: String(batches).padEnd(100, ' reading') });
    await postRecords(hub, 'fast', `${line}\n`.repeat(BATCH_RECORDS));
    await delay(Math.max(0, startMs + ++batches * BATCH_INTERVAL_MS - performance.now()));
  }
  return (batches * BATCH_RECORDS * 1000) / (performance.now() - startMs);
}

export async function openTail({ directory, scale }: Bench): Promise<ProbeRun> {
  const browser = await launchChromium();
  const hub = await startHubProcess(directory);
  const page = await browser.newPage();
  const devTools = await page.context().newCDPSession(page);
  async function heapMiB(): Promise<number> {
    await devTools.send('HeapProfiler.collectGarbage');
    const { usedSize, embedderHeapUsedSize, backingStorageSize } =
      await devTools.send('Runtime.getHeapUsage');
    return (usedSize + embedderHeapUsedSize + backingStorageSize) / 2 ** 20;
  }
  async function measure() {
    await postRecords(hub, 'fast', '{}');
    await page.goto(`${hub.adminUrl}/#/records?topic=fast&live=1`);
    await page.getByText('Live', { exact: true }).waitFor();
    await produce(hub, WARM_UP_MS);
    await page.locator('tbody tr').first().waitFor();
    const before = await heapMiB();
    await page.evaluate(WATCH_DELAYS);
    const recordsPerSecond = await produce(hub, MEASURED_MS * scale);
    const delays = (await page.evaluate<number[]>('delays')).sort((a, b) => a - b);
    const percentile = (share: number) => delays[Math.floor(delays.length * share)]!;
    return {
      recordsPerSecond,
      p50Ms: percentile(0.5),
      p99Ms: percentile(0.99),
      heapGrowthMiB: (await heapMiB()) - before,
    };
  }
  return {
    runners: { hub: measure },
    close: async () => void (await Promise.all([browser.close(), hub.kill()])),
  };
}
