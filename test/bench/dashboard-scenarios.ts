// The dashboard suite: bundle size, lists of a large hub, a fast tail, and the cost while no browser is open.

import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { launchChromium } from '../browser/chromium.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { openTail } from './dashboard-tail.ts';
import { cpuMicroseconds } from './measured-hub.ts';
import type { Bench, Probe, ProbeRun, Runner } from './probe.ts';

const BUNDLE = join(import.meta.dirname, '..', '..', 'dist', 'dashboard');
const TOPICS = 10_000;
const FLEET_TOPICS = 100;
const SESSIONS = 100_000;
/** A start is followed by a manifest write per partition, so the measurement waits for a quiet window. */
const SETTLE = { windowMs: 5000, windowsMax: 24, quietPercent: 1 };
/** One full cycle of the history's sampling. */
const IDLE_MS = 60_000;

/** Each list's route, and a selector that matches once it has loaded. */
const LISTS = {
  overview: ['overview', '.stat'],
  topics: ['topics', 'tbody tr'],
  'largest topics': ['topics?sort=bytes', 'tbody tr'],
  consumers: ['consumers', 'tbody tr:nth-child(50)'],
  'consumer search': ['consumers?search=99', 'tbody tr'],
  'topic readers': ['topics?topic=site-1', '[aria-label=Readers] tbody tr'],
  devices: ['devices', 'tbody tr:nth-child(50)'],
  'topic tree': ['mqtt', '.node'],
} as const;

/** The baseline is a page load that does not depend on the number of sessions. */
const DEVICE_LISTS = {
  topics: ['topics', 'tbody tr'],
  hub: ['devices', 'tbody tr:nth-child(50)'],
  search: ['devices?search=99', 'tbody tr'],
  'by queue': ['devices?sort=queued', 'tbody tr:nth-child(50)'],
} as const;

export const dashboardScenarios: readonly Probe[] = [
  {
    name: 'dashboard bundle, gzipped',
    metric: 'kilobytes',
    targets: [{ metric: 'kilobytes', atMost: 150 }],
    isOnce: true,
    async open() {
      const bytes = readdirSync(BUNDLE).reduce(
        (sum, file) => sum + gzipSync(readFileSync(join(BUNDLE, file))).length,
        0,
      );
      return { runners: { hub: async () => ({ kilobytes: bytes / 1000 }) }, close: async () => undefined };
    },
  },
  {
    name: 'slowest list with 10,000 topics and 100,000 sessions',
    metric: 'ms',
    targets: [{ metric: 'ms', atMost: 1000 }],
    open: (bench) => openLists(bench, LISTS),
  },
  {
    name: 'device list with 100,000 sessions',
    metric: 'ms',
    targets: [{ metric: 'ms', atMost: 1000 }],
    open: (bench) => openLists(bench, DEVICE_LISTS, FLEET_TOPICS),
  },
  {
    name: "the tab's timer delay while tailing 10,000 records/s",
    metric: 'p99Ms',
    targets: [
      { metric: 'p99Ms', atMost: 100 },
      { metric: 'heapGrowthMiB', atMost: 1 },
      { metric: 'recordsPerSecond', atLeast: 9500 },
    ],
    isOnce: true,
    open: openTail,
  },
  {
    name: 'idle CPU without a browser, with 10,000 topics and 100,000 sessions',
    metric: 'cpuPercent',
    targets: [{ metric: 'cpuPercent', atMost: 0.2 }],
    isOnce: true,
    open: openIdle,
  },
];

/** Fills the suite's hub on first use. */
async function startLargeHub({ suiteDirectory, scale }: Bench, topics = TOPICS): Promise<HubProcess> {
  const directory = join(suiteDirectory, `large-${topics}`);
  if (!existsSync(directory)) {
    const counts = [topics, SESSIONS].map((count) => String(Math.ceil(count * scale)));
    execFileSync(process.execPath, [
      ...process.execArgv,
      join(import.meta.dirname, 'dashboard-data.ts'),
      directory,
      ...counts,
    ]);
  }
  return startHubProcess(directory);
}

/** Times a full page load of each list. Without a list named `hub`, the row's result is the slowest. */
async function openLists(
  bench: Bench,
  lists: Readonly<Record<string, readonly [string, string]>>,
  topics = TOPICS,
): Promise<ProbeRun> {
  const browser = await launchChromium();
  const hub = await startLargeHub(bench, topics).catch(async (error: unknown) => {
    await browser.close();
    throw error;
  });
  const page = await browser.newPage();
  const runners: Record<string, Runner> = {};
  for (const [name, [route, selector]] of Object.entries(lists)) {
    runners[name] = async () => {
      await page.goto('about:blank');
      await page.goto(`${hub.adminUrl}/#/${route}`);
      // Playwright's own waits poll too coarsely to time.
      const ms = await page.evaluate<number>(`new Promise(function poll(resolve, reject) {
        if (document.querySelector('${selector}')) resolve(performance.now());
        else if (performance.now() > 30000) reject(new Error('${name} did not load'));
        else setTimeout(poll, 10, resolve, reject);
      })`);
      return { ms };
    };
  }
  runners['hub'] ??= async (round) => ({
    ms: Math.max(...Object.values(round).map((result) => result?.ms ?? 0)),
  });
  return {
    runners,
    needsBaselines: true,
    close: async () => void (await Promise.all([browser.close(), hub.stop()])),
  };
}

/** Measures the whole process, which is an upper bound on the cost of sampling. */
async function openIdle(bench: Bench): Promise<ProbeRun> {
  const hub = await startLargeHub(bench);
  async function cpuPercentOver(ms: number): Promise<number> {
    const before = cpuMicroseconds(hub.pid);
    await delay(ms);
    return (100 * (cpuMicroseconds(hub.pid) - before)) / (ms * 1000);
  }
  async function measure() {
    for (let window = 0; window < SETTLE.windowsMax; window++)
      if ((await cpuPercentOver(SETTLE.windowMs)) < SETTLE.quietPercent) break;
    return { cpuPercent: await cpuPercentOver(IDLE_MS * bench.scale) };
  }
  return { runners: { hub: measure }, close: () => hub.kill() };
}
