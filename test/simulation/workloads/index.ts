// The workloads that a history chooses from.

import type { SeededRandom } from '../random.ts';
import { compaction } from './compaction.ts';
import { deleteRecords } from './delete-records.ts';
import { groups } from './groups.ts';
import { MQTT_WORKLOADS, subscribedTransactions } from './mqtt.ts';
import { producers } from './producers.ts';
import { queueRetries } from './queue-retries.ts';
import { queues } from './queues.ts';
import { reassignments } from './reassignments.ts';
import { remoteReads } from './remote-reads.ts';
import { retention } from './retention.ts';
import { topics } from './topics.ts';
import { transactions } from './transactions.ts';
import type { Workload } from './workload.ts';

const KAFKA_WORKLOADS: Readonly<Record<string, Workload>> = {
  producers,
  transactions,
  groups,
  compaction,
  'delete-records': deleteRecords,
  topics,
  retention,
};

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  ...KAFKA_WORKLOADS,
  ...MQTT_WORKLOADS,
  'mqtt-transactions': subscribedTransactions,
  reassignments,
  'mqtt-filters': remoteReads,
  queues,
  'queue-retries': queueRetries,
};

/** One MQTT workload, and one or two Kafka workloads. `mqtt-transactions` counts as both. */
export function chooseWorkloads(random: SeededRandom): string[] {
  const choose = (): string => random.pick(Object.keys(KAFKA_WORKLOADS));
  const kafka = new Set(random.chance(0.3) ? [choose(), choose()] : [choose()]);
  const mqtt = kafka.delete('transactions')
    ? 'mqtt-transactions'
    : random.pick([...Object.keys(MQTT_WORKLOADS), 'mqtt-filters']);
  return [mqtt, ...kafka];
}
