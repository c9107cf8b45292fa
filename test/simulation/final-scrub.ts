// Makes every replica find its remaining damage, and waits until all of it is repaired.
import { Throttle, verifySegment } from '../../storage/replica/index.ts';
import type { NodeProcess } from './node.ts';
import type { World } from './world.ts';

/** The cluster must have recovered. */
export async function scrubAndRepair(world: World): Promise<void> {
  const intactNodes = new Set<number>();
  for (const node of world.nodes)
    node.run(async (process) => {
      const { clock } = process.store.context;
      while (!(await isIntact(process))) await new Promise<void>((resolve) => clock.setTimer(500, resolve));
      intactNodes.add(node.id);
    });
  await world.until('all damage is repaired', () => intactNodes.size === world.nodes.length);
  await world.recovered();
}

async function isIntact({ store: { context }, member }: NodeProcess): Promise<boolean> {
  const throttle = new Throttle(context.clock, Number.POSITIVE_INFINITY);
  const logs = member.hub.topics
    .list()
    .flatMap(({ partitions }) => partitions.flatMap(({ log }) => log ?? []));
  for (const log of logs)
    for (const segment of log.segments)
      if ((await verifySegment(context, log, segment, throttle, () => false))?.length !== 0) return false;
  return true;
}
