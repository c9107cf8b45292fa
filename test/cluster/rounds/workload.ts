// The interface between the fault rounds and the clients that run through them.
import type { ProcessCluster } from '../harness/process-cluster.ts';
import type { StoredLogs } from './stored-logs.ts';

/** Builds its programs before the cluster starts, and returns the function that starts it. */
export type WorkloadFactory = () => Promise<(cluster: ProcessCluster) => Promise<Workload>>;

export interface Workload {
  /** Counters of completed work, by name. Each must keep increasing. */
  progress(): Readonly<Record<string, number>>;
  /** Throws if the history so far is invalid. */
  check(): void;
  /** Stops writing and waits until the readers have received everything. */
  finish(): Promise<void>;
  /** Checks the history against the logs of the stopped cluster, and returns a summary. */
  verify(logs: StoredLogs): string;
}
