// The short form of the twin test; see ../order/README.md.
import { it } from 'vitest';
import {
  burstForOthers,
  changesInBurst,
  failedPartition,
  newRedirect,
  newRule,
  silentLinks,
} from '../order/events.ts';
import { damagedIndex } from '../order/index-faults.ts';
import { oneNode, threeInProcess } from '../order/sites.ts';
import { addPartition, crash, seeds, Twins } from '../order/twins.ts';

it.each(seeds(1, 1))(
  'a device gets what its twin gets, in order, on one node (seed %i)',
  async (seed) => {
    await (await Twins.start(oneNode, seed)).run([
      addPartition,
      newRedirect,
      burstForOthers,
      changesInBurst,
      crash,
      newRule,
      silentLinks,
      damagedIndex,
      failedPartition,
    ]);
  },
  180_000,
);

it.each(seeds(1, 1))(
  'a device gets what its twin gets, in order, on three nodes (seed %i)',
  async (seed) => {
    await (await Twins.start(threeInProcess, seed)).run([
      addPartition,
      newRedirect,
      burstForOthers,
      changesInBurst,
      crash,
      newRule,
      silentLinks,
    ]);
  },
  180_000,
);
