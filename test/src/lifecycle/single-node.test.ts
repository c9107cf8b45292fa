import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '../../../src/hub/clock.ts';
import { openSingleNode } from '../../../src/lifecycle/single-node.ts';
import { configOf } from '../broker-fixture.ts';
import { append, temporaryDirectory } from '../hub/hub-fixture.ts';
import { TestLog } from '../hub/test-log.ts';

/** Opens a node as far as it gets before its front ends start, and begins to delete a record. */
async function deleteDuringStartup() {
  const closeSteps: (() => Promise<void>)[] = [];
  const environment = { clock: SYSTEM_CLOCK, random: SYSTEM_RANDOM, log: new TestLog() };
  const config = configOf(temporaryDirectory(), []);
  const node = await openSingleNode(config, environment, (_name, step) => closeSteps.unshift(step));
  const close = async (): Promise<void> => {
    for (const step of closeSteps.splice(0)) await step();
  };
  onTestFinished(close);
  const partition = node.hub.topics.get('declared')!.partitions[0]!;
  await append(partition, 'record');
  return { node, config, close, partition, deletion: partition.deleteRecords(1) };
}

it('a removal during startup waits for the guard that a front end adds later', async () => {
  const { node, partition, deletion } = await deleteDuringStartup();
  await append(partition, 'another');
  const startOffsets: number[] = [];
  node.hub.guardRemovals(async (_log, endOffset) => {
    startOffsets.push(partition.logStartOffset);
    return endOffset;
  });
  await node.onListening([]);
  expect(await deletion).toEqual({ logStartOffset: 1 });
  expect(startOffsets).toEqual([0]);
});

it('a failed start removes nothing', async () => {
  const { close, partition, deletion } = await deleteDuringStartup();
  await close();
  expect(await deletion).toMatchObject({ refused: 'storage' });
  expect(partition.logStartOffset).toBe(0);
});

it('keeps the releases before 0.12.0 out of its directory before it serves a client', async () => {
  const { config } = await deleteDuringStartup();
  expect(JSON.parse(readFileSync(join(config.dataDirectory, 'node.json'), 'utf8')).features).toEqual([
    'customer-names',
    'deferred-queues',
    'sink-dead-letters',
    'aedes-expiries',
    'picked-dead-letters',
  ]);
});
