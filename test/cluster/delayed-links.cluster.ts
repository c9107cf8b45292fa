// The twin test between distant nodes; see ../order/README.md.
import { describe, it } from 'vitest';
import { type OpenSite, threeProcesses } from '../order/sites.ts';
import { addPartition, crash, seeds, Twins, traffic } from '../order/twins.ts';

/** By sender and recipient. A detour through the third node can overtake the direct link. */
const DELAYS_MS = [
  [0, 1, 20],
  [5, 0, 1],
  [1, 20, 0],
];

const distantNodes: OpenSite = async (toml) => {
  const site = await threeProcesses(toml);
  site.nodes.delay!((from, to) => DELAYS_MS[from]![to]!);
  return site;
};

describe('with delayed links', { timeout: 900_000 }, () => {
  it.each(seeds(1, 1))('a device gets what its twin gets, in order (seed %i)', async (seed) => {
    await (await Twins.start(distantNodes, seed)).run([traffic, addPartition, crash, traffic]);
  });
});
