// Helpers for the start-up benchmarks.
import * as initProducerId from '../../protocols/kafka/messages/init-producer-id.ts';
import { type HubProcess, startHubProcess } from '../helpers/hub-process.ts';
import { processCpuSeconds, residentMiB } from './process-usage.ts';
import { RequestClient } from './request-client.ts';

/** A connection handles these requests serially, so many connections are needed to share a flush. */
const CONNECTIONS = 100;

export interface Start {
  readonly ms: number;
  readonly cpuMs: number;
  readonly mib: number;
}

/** Measures the time from spawn until `/health/ready` returns 200, and leaves the hub running. */
export async function timedStart(
  directory: string,
): Promise<{ readonly hub: HubProcess; readonly start: Start }> {
  const startedMs = performance.now();
  const hub = await startHubProcess(directory);
  const { status } = await fetch(`${hub.adminUrl}/health/ready`);
  const ms = performance.now() - startedMs;
  if (status !== 200) throw new Error(`/health/ready returned ${status}`);
  return { hub, start: { ms, cpuMs: 1_000 * processCpuSeconds(hub.pid), mib: residentMiB(hub.pid) } };
}

export async function startOnce(directory: string): Promise<Start> {
  const { hub, start } = await timedStart(directory);
  await hub.stop();
  return start;
}

export async function createTransactionalIds({ kafkaPort }: HubProcess, count: number): Promise<void> {
  let next = 0;
  const make = async (): Promise<void> => {
    const client = await RequestClient.open(kafkaPort);
    while (next < count) {
      const transactionalId = `transactional-id-${next++}`;
      const response = await client.call(
        22,
        4,
        [initProducerId.InitProducerIdRequest, initProducerId.InitProducerIdResponse],
        { transactionalId, transactionTimeoutMs: 60_000, producerId: -1, producerEpoch: -1 },
      );
      if (response.errorCode !== 0) throw new Error(`${transactionalId}: error ${response.errorCode}`);
    }
    client.close();
  };
  await Promise.all(Array.from({ length: CONNECTIONS }, make));
}
