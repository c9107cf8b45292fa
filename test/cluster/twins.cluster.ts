// The long form of the twin test; see ../order/README.md.
import { describe, it } from 'vitest';
import {
  burstForOthers,
  changesInBurst,
  failedPartition,
  newRedirect,
  newRule,
  silentLinks,
} from '../order/events.ts';
import { absentIndex, damagedIndex, staleIndex } from '../order/index-faults.ts';
import { oneNode, threeProcesses } from '../order/sites.ts';
import { addPartition, crash, seeds, Twins, traffic } from '../order/twins.ts';

const EVENTS = [
  newRedirect,
  burstForOthers,
  changesInBurst,
  crash,
  absentIndex,
  addPartition,
  staleIndex,
  newRule,
  silentLinks,
  damagedIndex,
  crash,
  addPartition,
  failedPartition,
  traffic,
];

describe.each([
  ['one node', oneNode],
  ['three nodes', threeProcesses],
])('on %s', { timeout: 900_000 }, (_, open) => {
  it.each(seeds(2, 3))('a device gets what its twin gets, in order (seed %i)', async (seed) => {
    await (await Twins.start(open, seed)).run(EVENTS);
  });
});
