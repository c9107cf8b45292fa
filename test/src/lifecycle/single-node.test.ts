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
  const node = await openSingleNode(configOf(temporaryDirectory(), []), environment, (_name, step) =>
    closeSteps.unshift(step),
  );
  const close = async (): Promise<void> => {
    for (const step of closeSteps.splice(0)) await step();
  };
  onTestFinished(close);
  const partition = node.hub.topics.get('declared')!.partitions[0]!;
  await append(partition, 'record');
  return { node, close, partition, deletion: partition.deleteRecords(1) };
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
