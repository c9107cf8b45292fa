// The services that the components of a node share.
import type { Clock, Logger, Random } from '../../../protocols/port/index.ts';
import type { ClusterStore } from '../etcd/cluster-store.ts';
import type { MetadataView } from './view.ts';

export interface NodeContext {
  readonly nodeId: number;
  readonly metadata: ClusterStore;
  readonly view: MetadataView;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Logger;
}

/** Waits until a condition on the cached metadata holds. Returns false after `timeoutMs`. */
export function waitForMetadata(
  { metadata, clock }: Pick<NodeContext, 'metadata' | 'clock'>,
  condition: () => boolean,
  timeoutMs: number,
): Promise<boolean> {
  if (condition()) return Promise.resolve(true);
  return new Promise((resolve) => {
    const finish = (holds: boolean): void => {
      timer.cancel();
      unsubscribe();
      resolve(holds);
    };
    const timer = clock.setTimer(timeoutMs, () => finish(false));
    const unsubscribe = metadata.onChange(() => {
      if (condition()) finish(true);
    });
  });
}
