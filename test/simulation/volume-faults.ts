// The faults of a shared-volume cluster.
import { FAULTS, type Fault, freezeCache } from './faults.ts';
import type { SimulatedNode } from './node.ts';
import type { World } from './world.ts';

/** Starts a fault just before a random one of the node's next operations on the volume. */
function atFileOperation(fault: Fault): Fault {
  return (world, node) => {
    const { random } = world;
    const { mount } = node;
    let end: (() => void) | undefined;
    mount?.after(random.below(random.pick([4, 20, 80])), () => {
      world.trace(`STRIKE at a file operation of node ${node.id}`);
      end = fault(world, node);
    });
    return () => {
      mount?.heal();
      end?.();
    };
  };
}

/** The node is replaced during its pause, and runs for a while afterwards without knowing. */
function pauseAndReplace(world: World, node: SimulatedNode): () => void {
  const { actor } = node;
  const thaw = freezeCache(node);
  actor?.pause();
  world.clock.setTimer(0, () => world.evict(node.id));
  // Short pauses end in the middle of the takeover.
  world.clock.setTimer(world.random.between(0, world.random.pick([40, 400, 4_000])), () => actor?.resume());
  return () => {
    actor?.resume();
    thaw();
  };
}

export const FILE_OPERATION_PAUSE = 'pause-at-file-operation';

export const VOLUME_FAULTS: Readonly<Record<string, Fault>> = {
  ...FAULTS,
  [FILE_OPERATION_PAUSE]: atFileOperation(pauseAndReplace),
  /** Pauses a successor during its takeover. */
  'pause-successor'(world, node) {
    world.evict(node.id);
    return atFileOperation(pauseAndReplace)(
      world,
      world.random.pick(world.nodes.filter((other) => other !== node)),
    );
  },
  'hung-mount': atFileOperation((_world, node) => void node.mount?.hang()),
  'volume-power-loss'(world, node) {
    const end = FAULTS['blackout']!(world, node);
    world.volume!.files.crash(world.random.pick(['nothing', 'anything']), world.random.next);
    return end;
  },
  /** Leaves a torn write. */
  'disk-error'({ random, expectedErrors, volume }) {
    expectedErrors.add('maintenance.failed');
    volume!.files.arm({
      kind: 'write-fails',
      code: random.pick(['EIO', 'ENOSPC']),
      afterBytes: random.below(60),
    });
    return () => volume!.files.arm();
  },
};
