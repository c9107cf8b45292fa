// Calls the GET routes whose response comes from other nodes. The receiving node validates it with its own strict schema,
// so a field or value that only a newer release knows makes the request fail on an older node.

import { Kafka, logLevel } from 'kafkajs';
import { connectAsync } from 'mqtt';
import { expect } from 'vitest';
import { PLACEMENTS } from '../../src/admin/cluster/placement.ts';
import { until } from '../helpers/wait.ts';
import type { HubNode } from './harness/hub-node.ts';
import type { ProcessCluster } from './harness/process-cluster.ts';

/** The name of the topic, group, transaction, sink and MQTT client. */
const NAME = 'placed';

const PATHS: Readonly<Record<string, string>> = {
  getOverview: 'overview',
  listProblems: 'problems',
  getHistory: 'history',
  getClock: 'clock',
  getBackups: 'backups',
  getScrub: 'scrub',
  listVolumes: 'volumes',
  getTopicVolumes: `topics/${NAME}/volumes`,
  listSegments: `topics/${NAME}/partitions/0/segments`,
  getBatchPosition: `topics/${NAME}/partitions/0/position?offset=0`,
  listGroups: 'groups',
  getGroup: `groups/${NAME}`,
  getGroupOffsets: `groups/${NAME}/offsets`,
  listTransactions: 'transactions',
  getTransaction: `transactions/${NAME}`,
  listConsumers: 'consumers',
  getConsumer: `consumers/kafka/${NAME}`,
  listMqttClients: 'mqtt/clients',
  listMqttDevices: 'mqtt/devices',
  getMqttClient: `mqtt/clients/${NAME}`,
  listMqttSessions: 'mqtt/sessions',
  getMqttSession: `mqtt/sessions/${NAME}`,
  listMqttSubscriptions: 'mqtt/subscriptions',
  listMqttBridges: 'mqtt/bridges',
  listValidatedTopics: 'validation',
  listSinks: 'sinks',
  listSinkGivenUp: `sinks/${NAME}/given-up`,
  getDelayQueue: 'delayed',
  listDelayedMessages: 'delayed/messages',
};

/** Creates the Kafka resources that the paths name. */
export async function createPlacedResources(cluster: ProcessCluster): Promise<void> {
  await cluster.createTopic(NAME, 1);
  const brokers = cluster.hubs.map((hub) => hub.address('kafka'));
  const producer = new Kafka({ brokers, logLevel: logLevel.NOTHING }).producer({ transactionalId: NAME });
  await producer.connect();
  try {
    const transaction = await producer.transaction();
    await transaction.send({ topic: NAME, messages: [{ value: NAME }] });
    const topics = [{ topic: NAME, partitions: [{ partition: 0, offset: '0' }] }];
    await transaction.sendOffsets({ consumerGroupId: NAME, topics });
    await transaction.commit();
  } finally {
    await producer.disconnect();
  }
}

/**
 * Requires a complete response from every node to every route that all nodes have.
 * @param clientHub the node that gets the MQTT client
 * @param newOperations those that some nodes lack, and that only `clientHub` must answer, unless it would ask an owner
 */
export async function checkPlacedRoutes(
  cluster: ProcessCluster,
  clientHub: HubNode,
  newOperations: readonly string[],
): Promise<void> {
  // The cluster has no delayed message whose ID could be requested.
  const reads = Object.keys(PLACEMENTS).filter(
    (operation) => /^(?:get|list)/.test(operation) && operation !== 'getDelayedMessage',
  );
  expect(Object.keys(PATHS).sort()).toEqual(reads.sort());
  const client = await connectAsync(`mqtt://${clientHub.address('mqtt')}`, { clientId: NAME, clean: false });
  try {
    await client.subscribeAsync(`${NAME}/#`, { qos: 1 });
    for (const [operation, path] of Object.entries(PATHS)) {
      const isNew = newOperations.includes(operation);
      if (isNew && 'ownerOf' in PLACEMENTS[operation]!) continue;
      for (const hub of isNew ? [clientHub] : cluster.hubs) {
        // A coordinator that has just moved is still loading its state.
        await until(`node ${hub.nodeId} answers ${operation}`, async () => {
          const body = await hub.request<{ items?: unknown[] }>('GET', `/api/v1/${path}`);
          if (!isNew) expect(body).not.toHaveProperty('unavailableNodes');
          // The cluster has nothing that would fill these lists.
          if (operation === 'listSinkGivenUp' || operation === 'listDelayedMessages') return;
          if (operation === 'listValidatedTopics') return;
          if (operation === 'listGroups')
            for (const group of body.items!) expect(group).toHaveProperty('lag');
          // A new operation lacks the items of the nodes that do not have it.
          if (!('unavailableNodes' in body)) expect(body.items).not.toEqual([]);
        });
      }
    }
  } finally {
    await client.endAsync(true);
  }
}
