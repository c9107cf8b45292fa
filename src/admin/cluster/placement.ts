// Where each operation runs in a cluster. An operation that is not listed runs on the node that receives it.

import { BRIDGE_CLIENT_ID_PREFIX } from '../../../protocols/mapping/bridge-names.ts';
import type {
  BridgeView,
  ClientView,
  GroupView,
  SessionView,
  SinkView,
  SubscriptionView,
  TransactionView,
} from '../../../protocols/port/index.ts';
import { DELAY_TOPIC } from '../../../protocols/records/delay-topic.ts';
import { COORDINATION_TOPICS } from '../../hub/cluster.ts';
import type { NodeReply } from '../http/nodes.ts';
import { decodeCursor, encodeCursor, nameQuery, type Page, type PageQuery } from '../http/paging.ts';
import { largest } from '../http/ranking.ts';
import type { AdminTarget } from '../http/target.ts';
import type { Consumer } from '../monitoring/consumers.ts';
import { unread } from '../monitoring/lag.ts';
import { mergeDevices } from './merge-devices.ts';
import { mergeHistories, mergeOverviews, mergeProblems } from './merge-overviews.ts';
import { mergePages, type PageOrder } from './merge-pages.ts';
import { mergeValidation } from './merge-validation.ts';

/** Runs on the node that owns the resource. */
export interface OnOwner {
  /** Returns the owner as far as this node knows, or -1 if there is none now. */
  ownerOf(target: AdminTarget, params: unknown): number;
}

/** Runs on every node. */
export interface OnAllNodes {
  merge(replies: readonly NodeReply<unknown>[], query: unknown): object;
}

function coordinatorOf({ hub }: AdminTarget, kind: 'group' | 'transaction', id: string): number {
  const stateTopic = COORDINATION_TOPICS[kind];
  return hub.topics.get(stateTopic) === undefined ? hub.cluster.nodeId : hub.cluster.coordinatorOf(kind, id);
}

/** The node with the client's connection, which its coordinator knows, or else the coordinator. */
function nodeOfClient({ hub: { cluster }, messaging }: AdminTarget, clientId: string): number {
  if (messaging === undefined || messaging.clients.get(clientId) !== undefined) return cluster.nodeId;
  return messaging.sessions.connectedNodeOf?.(clientId) ?? cluster.coordinatorOf('session', clientId);
}

const GROUP: OnOwner = {
  ownerOf: (target, { group }: { group: string }) => coordinatorOf(target, 'group', group),
};
const TRANSACTION: OnOwner = {
  ownerOf: (target, { transaction }: { transaction: string }) =>
    coordinatorOf(target, 'transaction', transaction),
};
const CLIENT: OnOwner = { ownerOf: (target, { client }: { client: string }) => nodeOfClient(target, client) };
const BRIDGE: OnOwner = {
  ownerOf: (target, { bridge }: { bridge: string }) => nodeOfClient(target, BRIDGE_CLIENT_ID_PREFIX + bridge),
};
const CONSUMER: OnOwner = {
  ownerOf: (target, { protocol, id }: Consumer) =>
    protocol === 'kafka' ? coordinatorOf(target, 'group', id) : nodeOfClient(target, id),
};
const LEADER: OnOwner = {
  ownerOf: ({ hub: { topics, cluster } }, { topic, partition }: { topic: string; partition: number }) =>
    topics.partition(topic, partition) === undefined ? cluster.nodeId : cluster.leaderOf(topic, partition),
};
const DELAY_LEADER: OnOwner = {
  ownerOf: (target) => LEADER.ownerOf(target, { topic: DELAY_TOPIC, partition: 0 }),
};

const SINK: OnOwner = {
  ownerOf: ({ hub, sinks }, { sink }: { sink: string }) => sinks?.ownerOf(sink) ?? hub.cluster.nodeId,
};

const BY_NODE: OnAllNodes = {
  merge: (replies: readonly NodeReply<Page<{ readonly nodeId: number }>>[]) => ({
    items: replies.flatMap(({ reply }) => reply.items).sort((a, b) => a.nodeId - b.nodeId),
    next: null,
  }),
};

function list<Item>(order: PageOrder<Item>): OnAllNodes {
  return {
    merge(replies: readonly NodeReply<Page<Item>>[], query: PageQuery & { sort?: keyof Item | 'name' }) {
      const pages = replies.map(({ reply }) => reply);
      const { limit } = nameQuery(query);
      const { sort = 'name' } = query;
      if (sort === 'name') return mergePages(pages, limit, order);
      const { items } = mergePages(pages, Number.POSITIVE_INFINITY, order);
      return { items: largest(items, order.rankOf ?? ((item) => Number(item[sort])), limit), next: null };
    },
  };
}

const SCOPED_OPERATIONS: ReadonlySet<string> = new Set([
  'listMqttClients',
  'listMqttDevices',
  'listMqttSessions',
  'listMqttSubscriptions',
  'getMqttClient',
  'getMqttSession',
  'disconnectMqttClient',
  'endMqttSession',
]);

/** Whether the handler itself refreshes any offsets that it needs, so that other topics do not delay it. */
export function isScoped(operationId: string, params: unknown): boolean {
  return operationId === 'getConsumer'
    ? (params as Consumer).protocol !== 'kafka'
    : SCOPED_OPERATIONS.has(operationId);
}

export const PLACEMENTS: Readonly<Record<string, OnOwner | OnAllNodes>> = {
  getOverview: { merge: mergeOverviews },
  listProblems: { merge: mergeProblems },
  getHistory: { merge: mergeHistories },
  getScrub: BY_NODE,
  getBackups: BY_NODE,
  getClock: BY_NODE,
  acceptClock: BY_NODE,
  listVolumes: BY_NODE,
  getTopicVolumes: BY_NODE,
  moveToVolume: BY_NODE,
  listValidatedTopics: { merge: mergeValidation },
  listSegments: LEADER,
  getBatchPosition: LEADER,

  listGroups: list<GroupView>({ keyOf: ({ groupId }) => groupId }),
  getGroup: GROUP,
  deleteGroup: GROUP,
  getGroupOffsets: GROUP,
  resetGroupOffsets: GROUP,
  deleteGroupOffsets: GROUP,

  listTransactions: list<TransactionView>({ keyOf: ({ transactionalId }) => transactionalId }),
  getTransaction: TRANSACTION,
  abortTransaction: TRANSACTION,

  listConsumers: list<Consumer>({
    keyOf: ({ protocol, id }) => `${protocol}/${id}`,
    priorityOf: ({ state }) => Number(state === 'connected'),
    rankOf: unread,
  }),
  getConsumer: CONSUMER,

  listMqttClients: list<ClientView>({
    keyOf: ({ clientId }) => clientId,
    priorityOf: ({ connectedAtMs }) => connectedAtMs,
  }),
  listMqttDevices: { merge: mergeDevices },
  getMqttClient: CLIENT,
  disconnectMqttClient: CLIENT,
  listMqttSessions: list<SessionView>({
    keyOf: ({ clientId }) => clientId,
    priorityOf: ({ connected }) => Number(connected),
  }),
  getMqttSession: CLIENT,
  endMqttSession: {
    ownerOf: (target, { client }: { client: string }) =>
      client.startsWith(BRIDGE_CLIENT_ID_PREFIX) ? nodeOfClient(target, client) : target.hub.cluster.nodeId,
  },
  listMqttSubscriptions: list<SubscriptionView>({
    // MQTT strings cannot contain U+0000.
    keyOf: ({ clientId, filter }) => `${clientId}\0${filter}`,
    priorityOf: ({ connected }) => Number(connected),
    cursor: {
      toKey: (cursor) => (JSON.parse(decodeCursor(cursor)) as string[]).join('\0'),
      fromKey: (key) => encodeCursor(JSON.stringify(key.split('\0'))),
    },
  }),
  listMqttBridges: list<BridgeView>({
    keyOf: ({ name }) => name,
    priorityOf: ({ nodeId }) => Number(nodeId !== undefined),
  }),
  resetMqttBridge: BRIDGE,
  dismissMqttBridgeLosses: BRIDGE,

  getDelayQueue: DELAY_LEADER,
  listDelayedMessages: DELAY_LEADER,
  getDelayedMessage: DELAY_LEADER,
  cancelDelayedMessage: DELAY_LEADER,

  listSinks: list<SinkView>({
    keyOf: ({ name }) => name,
    priorityOf: ({ nodeId }) => Number(nodeId !== null),
  }),
  flushSink: SINK,
  resetSink: SINK,
  releaseSink: SINK,
  listSinkGivenUp: SINK,
  dismissSinkGivenUp: SINK,
  dismissSinkRecords: SINK,
  redriveSink: SINK,
  redriveSinkRecords: SINK,
  pauseSink: SINK,
  resumeSink: SINK,
  deleteSink: SINK,
};
