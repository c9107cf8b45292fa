// The choice between a sequential table scan and per-topic reads, and the cost of making it.
import { expect, it } from 'vitest';
import {
  isScanCheaper,
  type ScanInputs,
} from '../../../../../protocols/mqtt/delivery/retained/scan-choice.ts';
import {
  RetainedIndex,
  type TopicWalk,
} from '../../../../../protocols/mqtt/delivery/retained/topic-index.ts';

const ENTRY = {
  statePartition: 0,
  stateOffset: 0,
  source: { topicId: 'id', partition: 0 },
  sourceOffset: 0,
  timestampMs: 0,
  expiresAtMs: Number.POSITIVE_INFINITY,
  byteLength: 10,
};

/** Indexes two topics per device, plus `site/0/rare`. */
function scanInputs(devices: number, overrides: Partial<ScanInputs> = {}) {
  const index = new RetainedIndex();
  for (let number = 0; number < devices; number++) {
    index.set(`site/${number}/temp`, ENTRY);
    index.set(`site/${number}/hum`, ENTRY);
  }
  index.set('site/0/rare', ENTRY);
  const walks: TopicWalk[] = [];
  const walk = (filter: string) => walks[walks.push(index.walk(filter)) - 1]!;
  return { count: index.size, logRatio: 1, isCached: false, walk, ...overrides, walks };
}

const isActive = () => true;

it.each([
  ['#', {}, true],
  ['site/+/temp', {}, true],
  ['site/0/+', {}, false],
  ['#', { logRatio: 15 }, true],
  ['#', { logRatio: 17 }, false],
  ['site/+/temp', { logRatio: 15 }, false],
  ['#', { isCached: true }, false],
] as const)('filter %s with inputs %j chooses a scan: %s', async (filter, overrides, scans) => {
  expect(await isScanCheaper(filter, scanInputs(100, overrides), isActive)).toBe(scans);
});

it('does not walk the index for a filter without wildcards', async () => {
  const inputs = scanInputs(1);
  expect(await isScanCheaper('site/0/rare', inputs, isActive)).toBe(false);
  expect(inputs.walks).toEqual([]);
});

it('ends with the first slice for a filter that matches almost nothing', async () => {
  const inputs = scanInputs(5000);
  expect(await isScanCheaper('site/+/rare', inputs, isActive)).toBe(false);
  expect(inputs.walks[0]!.steps).toBeLessThan(2500);
});
