// The last-value index with a million topics: its memory, its queries, and a start from its checkpoint.

import { equal } from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type HubProcess, hubConfigText, startConfiguredHub } from '../helpers/hub-process.ts';
import { RawKafka, recordBatch } from '../helpers/raw-kafka.ts';
import type { Probe } from './probe.ts';
import { processCpuSeconds, residentMiB } from './process-usage.ts';
import type { Result } from './scenario.ts';

const TOPICS = 1_000_000;
const RECORDS_PER_BATCH = 1000;
const VALUE = Buffer.from('{"celsius":21.5}');

/** 40 bytes. The multiplier scatters the names, as the arrival of devices does. */
const topicOf = (index: number, count: number) =>
  `fleet/site-a/device-${String((index * 7919) % count).padStart(8, '0')}/temperature`;

async function fill({ kafkaPort }: HubProcess, count: number): Promise<void> {
  const kafka = await RawKafka.connect(kafkaPort);
  await kafka.ensureTopic('fleet');
  for (let first = 0; first < count; first += RECORDS_PER_BATCH) {
    const records = Array.from({ length: RECORDS_PER_BATCH }, (_, at) => ({
      key: Buffer.from(topicOf(first + at, count)),
      value: VALUE,
      headers: [],
    }));
    await kafka.produce('fleet', 0, recordBatch(records));
  }
  kafka.close();
}

/** Returns the milliseconds of the first complete answer. */
async function query({ adminUrl }: HubProcess, filter: string, expectedCount: number): Promise<number> {
  for (;;) {
    const startedMs = performance.now();
    const page = await (
      await fetch(`${adminUrl}/api/v1/mqtt/last-values?filter=${encodeURIComponent(filter)}`)
    ).json();
    if (page.partialReason === 'indexing') continue;
    equal(page.partialReason, null);
    equal(page.items.length, expectedCount);
    return performance.now() - startedMs;
  }
}

async function withHub<Value>(directory: string, isOn: boolean, use: (hub: HubProcess) => Promise<Value>) {
  const config = join(directory, 'polylog.toml');
  const text = hubConfigText(join(directory, 'data'), `[mqtt]\nlast_values = ${isOn}\n`);
  mkdirSync(directory, { recursive: true });
  // The index gets a sixth of this.
  writeFileSync(config, text.replace('[server]\n', '[server]\nmemory_limit = "1GiB"\n'));
  const hub = await startConfiguredHub(directory, config);
  return use(hub).finally(() => hub.stop());
}

/** `ms` is a search of all topics, and `cpuMs` a start up to its first complete answer. */
async function measure(directory: string, count: number): Promise<Result> {
  const baseMiB = await withHub(join(directory, 'off'), false, async (hub) => {
    await fill(hub, count);
    return residentMiB(hub.pid);
  });
  const device = topicOf(1, count).replace('temperature', '#');
  const filled = await withHub(join(directory, 'on'), true, async (hub) => {
    await fill(hub, count);
    await query(hub, device, 1);
    const brokerResidentMiB = residentMiB(hub.pid);
    const metrics = await (await fetch(`${hub.adminUrl}/metrics`)).text();
    equal(Number(/^polylog_mqtt_last_values (\d+)/m.exec(metrics)![1]), count);
    return {
      residentGrowthMiB: brokerResidentMiB - baseMiB,
      brokerResidentMiB,
      ms: await query(hub, '+/+/+/missing', 0),
    };
  });
  const cpuMs = await withHub(join(directory, 'on'), true, async (hub) => {
    await query(hub, device, 1);
    return processCpuSeconds(hub.pid) * 1000;
  });
  return { ...filled, cpuMs };
}

export const lastValueScenarios: readonly Probe[] = [
  {
    name: 'last values of a million topics',
    metric: 'residentGrowthMiB',
    targets: [{ metric: 'residentGrowthMiB', atMost: 1024 / 6 }],
    isOnce: true,
    async open({ directory, scale }) {
      const count = Math.ceil((TOPICS * scale) / RECORDS_PER_BATCH) * RECORDS_PER_BATCH;
      return { runners: { hub: () => measure(directory, count) }, close: async () => undefined };
    },
  },
];
