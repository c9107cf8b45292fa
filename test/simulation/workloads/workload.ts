import type { World } from '../world.ts';

/** Sets up topics and clients on a healthy cluster. Any error, now or later, fails the history. */
export type Workload = (world: World) => Promise<RunningWorkload>;

export interface RunningWorkload {
  /** Concurrent clients. Each is called repeatedly while faults are injected, and must finish once they have ended. */
  readonly clients: readonly (() => Promise<void>)[];
  /** Checks the outcome after the cluster has recovered. */
  verify(): Promise<void>;
}
