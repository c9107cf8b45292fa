// An operator moves, cancels and elects at random while the producers' workload runs on the partition.
import { producersOf } from './producers.ts';
import type { Workload } from './workload.ts';

const TARGET = { topic: 'moving', partition: 0 };
const OPERATION_TIMEOUT_MS = 5000;

export const reassignments: Workload = async (world) => {
  const { random, clock } = world;
  // With two replicas the default minimum is 1, which does not survive the loss of a disk.
  const { clients, verify } = await producersOf(
    world,
    TARGET.topic,
    world.volume ? {} : { 'min.insync.replicas': '2' },
  );

  async function operate(): Promise<void> {
    const operations = random.pick(world.nodes).process?.member.hub.cluster.multiNode?.operations;
    const nodeIds = world.nodes.map(({ id }) => id);
    const length = world.volume ? 1 : random.pick([2, 2, 3]);
    const replicas = random.chance(0.2)
      ? null
      : Array.from({ length }, () => nodeIds.splice(random.below(nodeIds.length), 1)[0]!);
    const operation = random.chance(0.2)
      ? operations?.electPreferred([TARGET])
      : operations?.move([{ ...TARGET, replicas }]);
    // A node that is killed never answers.
    world.trace(
      `OPERATION ${JSON.stringify(await Promise.race([operation, clock.sleep(OPERATION_TIMEOUT_MS)]))}`,
    );
  }

  return { clients: [...clients, operate], verify };
};
