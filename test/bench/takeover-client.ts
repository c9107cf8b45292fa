// Writes to every partition during a fault, and measures how long the partitions are unavailable.
import { ok } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type ClusterBroker,
  FAILOVER_MS_MAX,
  RETRY_BACKOFF_MS,
  writeLedPartitions,
} from './broker-clusters.ts';
import { ConnectionClosedError, RequestClient } from './request-client.ts';
import type { Result } from './scenario.ts';

/**
 * `ms` is the longest time for which a partition acknowledged nothing. `movedMs` is the time from the fault until all
 * partitions acknowledge on the other nodes, which is longer if the faulty node keeps serving.
 */
export async function timeTakeover(
  brokers: readonly ClusterBroker[],
  { topic, partitions }: { readonly topic: string; readonly partitions: number },
  faulty: ClusterBroker,
  injectFault: () => unknown,
): Promise<Result> {
  const clients = await Promise.all(brokers.map(({ kafkaPort }) => RequestClient.open(kafkaPort)));
  const startMs = performance.now();
  const acknowledgedAtMs = new Array<number>(partitions).fill(startMs);
  const all = new Set(acknowledgedAtMs.keys());
  const pending = new Set(all);
  let [ms, movedMs] = [0, 0];
  const fault = injectFault();
  const writers = brokers.map(async (broker, index) => {
    while (pending.size > 0 && performance.now() - startMs < FAILOVER_MS_MAX) {
      const acknowledged = await writeLedPartitions(clients[index]!, broker.nodeId, topic, all);
      const nowMs = performance.now();
      for (const partition of acknowledged) {
        ms = Math.max(ms, nowMs - acknowledgedAtMs[partition]!);
        acknowledgedAtMs[partition] = nowMs;
        if (broker !== faulty && pending.delete(partition)) movedMs = nowMs - startMs;
      }
      await sleep(RETRY_BACKOFF_MS);
    }
  });
  let failure: unknown;
  // The faulty node may close the connection, or never respond.
  writers[brokers.indexOf(faulty)]!.catch((error: unknown) => {
    if (!(error instanceof ConnectionClosedError)) failure = error;
  });
  await Promise.all(writers.filter((_, index) => brokers[index] !== faulty));
  for (const client of clients) client.close();
  await fault;
  if (failure !== undefined) throw failure;
  ok(pending.size === 0, `${pending.size} partitions of ${topic} were not taken over`);
  return { ms, movedMs };
}
