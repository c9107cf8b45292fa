// Starts the admin API on a fake hub built from plain values.

import type {
  GroupError,
  GroupOffset,
  GroupView,
  Hub,
  ListenerView,
  Logger,
  Partition,
  TimestampedOffset,
  TopicView,
  TransactionView,
} from '../../../protocols/port/index.ts';
import type { AdminTarget } from '../../../src/admin/http/target.ts';
import { startAdmin } from '../../../src/admin/start-admin.ts';
import type { ListenerConfig } from '../../../src/config/broker-config.ts';
import { SECURITY_DISABLED } from '../../../src/hub/security-disabled.ts';
import { Histogram } from '../../../storage/base/histogram.ts';
import { createMemoryBudget } from '../../../storage/base/memory-budget.ts';
import { newCounters } from '../../../storage/store-counters.ts';

export const NOW_MS = 1_764_000_000_000;

interface FakePartition {
  readonly logStart?: number;
  readonly highWatermark?: number;
  readonly logEnd?: number;
  /** Record timestamps, from the log start offset. */
  readonly timesMs?: readonly number[];
  readonly broken?: boolean;
}

export function fakePartition(topic: string, partition: number, options: FakePartition = {}): Partition {
  const logStart = options.logStart ?? 0;
  const timesMs = options.timesMs ?? [];
  const highWatermark = options.highWatermark ?? logStart + timesMs.length;
  const recordAt = (index: number): TimestampedOffset | undefined => {
    if (options.broken) throw new Error('a disk fault with /secret/paths in it');
    return index < 0 || index >= timesMs.length
      ? undefined
      : { offset: logStart + index, timestampMs: timesMs[index]!, leaderEpoch: 1 };
  };
  // Omits members that the admin API does not use.
  return {
    topic,
    topicId: `id-of-${topic}`,
    partition,
    leaderEpoch: 1,
    logStartOffset: logStart,
    logEndOffset: options.logEnd ?? highWatermark,
    highWatermark,
    lastStableOffset: highWatermark,
    deleted: false,
    byteSize: 100,
    diskBytes: 100,
    segmentCount: 2,
    offsetForTime: async (timestampMs: number) => recordAt(timesMs.findIndex((time) => time >= timestampMs)),
    offsetOfMaxTimestamp: async () => recordAt(timesMs.indexOf(Math.max(...timesMs))),
  } as Partial<Partition> as Partition;
}

export function fakeTopic(name: string, partitions: readonly Partition[], internal = false): TopicView {
  const config = {
    cleanupPolicy: 'delete',
    maxMessageBytes: 1,
    messageTimestampType: 'CreateTime',
    messageTimestampBeforeMaxMs: Number.POSITIVE_INFINITY,
    messageTimestampAfterMaxMs: Number.POSITIVE_INFINITY,
    minInsyncReplicas: 1,
  } as const;
  return { name, topicId: `id-of-${name}`, internal, partitions, config };
}

export interface FakeHub {
  topics?: TopicView[];
  groups?: GroupView[];
  offsets?: Record<string, GroupOffset[]>;
  transactions?: TransactionView[];
  failing?: string[];
  /** Resource names to which all access is denied. */
  hidden?: string[];
}

export interface FakeAdmin {
  readonly url: string;
  readonly port: number;
  readonly logged: { readonly event: string; readonly fields: object | undefined }[];
  get(path: string, init?: RequestInit): Promise<{ status: number; body: unknown; headers: Headers }>;
  /** Reconfigures the listener. */
  change(changes: Partial<ListenerConfig>): void;
  close(): Promise<void>;
}

export async function openFakeAdmin(fake: FakeHub): Promise<FakeAdmin> {
  const logged: { event: string; fields: object | undefined }[] = [];
  const capture = (event: string, fields?: object) => void logged.push({ event, fields });
  const log: Logger = { debug: capture, info: capture, warn: capture, error: capture };
  const listeners: ListenerView[] = [];
  const target: AdminTarget = {
    hub: fakeHub(fake, log),
    startedAtMs: NOW_MS - 5_000,
    groups: {
      list: () => fake.groups ?? [],
      get: (groupId) => fake.groups?.find((group) => group.groupId === groupId),
      offsets: (groupId) => fake.offsets?.[groupId],
      delete: noGroup,
      deleteOffsets: noGroup,
      commitOffsets: noGroup,
    },
    transactions: {
      list: () => fake.transactions ?? [],
      get: (id) => fake.transactions?.find(({ transactionalId }) => transactionalId === id),
      abort: async (id) => {
        const found = fake.transactions?.find(({ transactionalId }) => transactionalId === id);
        if (found === undefined) return { error: 'unknown-transaction', message: `no ${id}` };
        if (found.state === 'ongoing') return undefined;
        return found.state === 'empty'
          ? { error: 'not-open', message: 'nothing is open' }
          : { error: 'unavailable', message: 'not now' };
      },
    },
    config: { detailedTopics: [], history: { cacheBytesMax: 0 } },
    recovery: { durationMs: 12, recoveredBytes: 0 },
    storeCounters: newCounters(),
    scrubStatus: () => ({
      state: 'off',
      progress: undefined,
      completedAtMs: undefined,
      damaged: [],
      gaps: [],
      lost: [],
    }),
    compactionFailures: () => [],
    certificates: () => [],
    mergeFailures: () => [],
    collect: () => undefined,
    listeners: () => listeners,
    ready: () => fake.failing ?? [],
  };
  const listener = { name: 'admin', protocol: 'http', host: '127.0.0.1', port: 0, connectionsMax: 100 };
  const admin = await startAdmin({
    target,
    listeners: [listener],
    version: '1.2.3',
    log,
  });
  listeners.push(...admin.listeners());
  const { port } = listeners[0]!;
  const url = `http://127.0.0.1:${port}`;
  return {
    url,
    port,
    logged,
    get: async (path, init) => {
      const response = await fetch(url + path, init);
      const text = await response.text();
      return {
        status: response.status,
        body: text === '' ? undefined : JSON.parse(text),
        headers: response.headers,
      };
    },
    change: (changes) => admin.changeListener({ ...listener, ...changes }),
    close: () => admin.close(),
  };
}

async function noGroup(id: string): Promise<GroupError> {
  return { error: 'unknown-group', message: `no ${id}` };
}

function fakeHub(fake: FakeHub, log: Logger): Hub {
  const topics = () => [...(fake.topics ?? [])].sort((left, right) => (left.name < right.name ? -1 : 1));
  // Omits members that the admin API does not use.
  return {
    settings: { dataDirectory: '/nonexistent' },
    mapping: { redirects: { hasMark: () => true } },
    topics: {
      onChange: () => () => {},
      get: (name: string) => topics().find((topic) => topic.name === name),
      list: topics,
      declaredAt: () => undefined,
      describeConfig: () => [],
      partition: (name: string, number: number) =>
        topics().find((topic) => topic.name === name)?.partitions[number],
    },
    cluster: { clusterId: 'cluster', nodeId: 7 },
    queues: { list: async () => ({ queues: [] }) },
    ...SECURITY_DISABLED,
    access: {
      ...SECURITY_DISABLED.access,
      allows: (...[, , , name]: Parameters<Hub['access']['allows']>) => !fake.hidden?.includes(name),
    },
    erasures: { onErased: () => () => {} },
    clock: { now: () => NOW_MS, monotonic: () => 0, setTimer: () => ({ cancel() {} }) },
    log,
    memory: createMemoryBudget({ setTimer: () => ({ cancel() {} }) }),
    histogram: () => new Histogram(),
    diskSpace: async () => undefined,
  } as Partial<{ [key in keyof Hub]: Partial<Hub[key]> }> as Hub;
}
