// The composition root: lists the services and starts a broker. The front ends are large, so to shorten
// startup they are imported while the stores wait for disk I/O.

import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { StoredPrincipals } from '../protocols/access/principals.ts';
import { guardHooks } from '../protocols/mqtt/guarded-hooks.ts';
import type { Hooks } from '../protocols/mqtt/hooks.ts';
import { memoryLimits } from '../protocols/mqtt/wire/limits/memory-limits.ts';
import type { Logger } from '../protocols/port/index.ts';
import { startWorker } from '../storage/base/start-worker.ts';
import { timers } from '../storage/base/timers.ts';
import { RestoredMoves } from './admin/customers/restored-moves.ts';
import type { BrokerConfig } from './config/broker-config.ts';
import { automaticFetchThreads } from './config/kafka-schema.ts';
import { availableMemory } from './config/memory.ts';
import { ErasureService } from './erasure/service.ts';
import { LazyDelays } from './features/delayed/lazy-delays.ts';
import { Backlogs } from './hub/backlogs/backlogs.ts';
import { MemoryMonitor, type ProcessMemory } from './hub/memory-monitor.ts';
import { createBackupService } from './lifecycle/backup-service.ts';
import { type Broker, type BrokerOptions, runBroker } from './lifecycle/running-broker.ts';
import type { ServiceDefinition } from './lifecycle/service-definition.ts';
import { DeletionSweeper } from './security/users/deletion-sweeper.ts';
import { EXTRACT_DIRECTORY } from './series/extracts/names.ts';

interface StartOptions extends BrokerOptions {
  readonly mqttHooks?: Hooks;
  /** Whether fetch threads are used if `kafka.fetch_threads` is unset. */
  readonly hasFetchThreads?: boolean;
  /** Set if the hub has the process to itself, and so should react when its memory runs short. */
  readonly processMemory?: ProcessMemory;
}

const always = (): boolean => true;

/** In start order, both among those that start before the listeners and among those that start after them. */
const services = ({
  mqttHooks = {},
  hasFetchThreads = false,
  processMemory,
}: StartOptions): readonly ServiceDefinition[] => [
  {
    // Starts before the front ends and closes after them, because their workers lock and release its records.
    name: 'queues',
    isNeeded: always,
    closesAfter: 'front-ends',
    create: ({ hub }) => ({ service: hub.queues }),
  },
  {
    // Closes last, because every writer and the admin API use it.
    name: 'schemas',
    isNeeded: always,
    closesAfter: 'admin',
    create: ({ hub }) => ({ service: hub.schemas }),
  },
  {
    // Before the front ends, which must withhold a moved device's first message.
    name: 'payload-times',
    isNeeded: ({ history }) => history.rules.length > 0,
    create: async ({ hub, config }) => {
      const { payloadTimesOf } = await import('./series/payload-times.ts');
      const reconfigure = ({ history }: BrokerConfig): void => {
        hub.erasures.withheld.payloadTimes = payloadTimesOf(history.rules);
      };
      return { service: { start: async () => reconfigure(config), close() {} }, reconfigure };
    },
  },
  {
    name: 'kafka',
    protocols: ['kafka'],
    create: async ({ hub, config, source }) => {
      const countMax =
        config.kafka.fetchThreads ??
        (hasFetchThreads ? automaticFetchThreads(config.memory ?? availableMemory()) : 0);
      const threads = countMax > 0 ? { countMax, start: () => startWorker('src/fetch.worker') } : undefined;
      const service = await (await importKafka()).createKafkaFrontEnd(
        hub,
        { ...config.kafka, threads },
        source,
      );
      return { service, reconfigure: ({ kafka }) => service.reconfigure(kafka) };
    },
  },
  {
    name: 'mqtt',
    protocols: ['mqtt', 'mqtt-ws'],
    // Before any listener, so that a new bridge gets the first record.
    isNeeded: (config) => (config.mqtt.bridges ?? []).length > 0,
    // Even without a listener: any node may lead the MQTT state, and on a single node the latest retained messages may
    // be only in logs that retention will delete.
    topic: '__mqtt_retained',
    tlsClients: ({ mqtt: { bridges = [] } }) =>
      bridges.map(({ name, tls }) => ({ subject: `bridge "${name}"`, tls })),
    create: async ({ hub, config, source }) => {
      const hooks = guardHooks(mqttHooks, hub.log);
      const limits = memoryLimits(config.memory ?? availableMemory());
      const service = (await importMqtt()).createMqttFrontEnd(
        hub,
        { ...limits, ...config.mqtt },
        hooks,
        source,
      );
      return { service, reconfigure: ({ mqtt }) => service.reconfigure({ ...limits, ...mqtt }) };
    },
  },
  {
    // Before any listener, so that a new sink gets the first record.
    name: 'sinks',
    isNeeded: ({ sinks = [] }) => sinks.length > 0,
    // Also without a sink, so that the cursors of the last one can be deleted.
    topic: '__sink_cursors',
    tlsClients: ({ sinks = [] }) =>
      sinks.map(({ name, target }) => ({ subject: `sink "${name}"`, tls: target.tls })),
    create: async ({ hub, config }) => {
      const { createSinkService } = await import('./features/sinks/service.ts');
      const { recordJson } = await import('./admin/records/json.ts');
      const service = createSinkService(hub, config.sinks ?? [], {
        recordJson,
        openStore: async (target, timeoutMs) =>
          (await import('./backup/sink-stores.ts')).openSinkStore(config, target, timeoutMs),
      });
      return {
        service,
        admins: { sinks: service.sinks },
        reconfigure: ({ sinks = [] }) => service.reconfigure(sinks),
      };
    },
  },
  {
    // Until it is created, the built-in retention deletes nothing.
    name: 'backlogs',
    isNeeded: always,
    create: ({ hub, node, config, messaging, admins }) => {
      const service = new Backlogs(hub, node.store, config, { messaging, sinks: () => admins().sinks });
      return { service, admins: { backlogs: service }, reconfigure: (next) => service.reconfigure(next) };
    },
  },
  {
    // After MQTT, even if a listener or its topic starts that, because it appends the messages that are overdue.
    name: 'delayed',
    isNeeded: always,
    startsAfterListeners: true,
    create: ({ hub, config, messaging }) => {
      const service = new LazyDelays(hub, config.delayed, messaging);
      hub.delays = service;
      return { service, reconfigure: ({ delayed }) => service.reconfigure(delayed) };
    },
  },
  {
    name: 'memory',
    isNeeded: always,
    create: ({ hub, config }) => ({
      service: new MemoryMonitor(hub, (config.memory ?? availableMemory()).totalBytes, processMemory),
    }),
  },
  {
    // The admin server maintains the history cache, which would otherwise outlive its records.
    name: 'unused-history-cache',
    isNeeded: ({ cluster, listeners }) =>
      cluster === undefined && !listeners.some(({ protocol }) => protocol === 'http'),
    create: ({ hub: { settings, log } }) => {
      const start = () =>
        rm(join(settings.dataDirectory, EXTRACT_DIRECTORY), { recursive: true, force: true }).catch(
          (error: unknown) => log.warn('series-cache-failed', { reason: String(error) }),
        );
      return { service: { start, close() {} } };
    },
  },
  {
    name: 'deleted-users',
    isNeeded: always,
    create: ({ hub }) => ({ service: new DeletionSweeper(hub, importStoredPrincipals) }),
  },
  {
    // After the admin API, whose caches an erasure must reach.
    name: 'erasures',
    isNeeded: always,
    startsLast: true,
    create: ({ hub, node, config: initial, messaging }) => {
      let config = initial;
      const service = new ErasureService({ hub, store: node.store, config: () => config, messaging });
      const reconfigure = (next: BrokerConfig): void => {
        config = next;
      };
      return { service, admins: { erasures: service }, reconfigure };
    },
  },
  {
    name: 'restored-moves',
    isNeeded: always,
    startsLast: true,
    create: ({ hub, messaging }) => ({ service: new RestoredMoves(hub, messaging) }),
  },
  {
    // Last, so that a hub that fails to start writes no restore point.
    name: 'backup',
    isNeeded: always,
    startsLast: true,
    create: createBackupService,
  },
];

export async function importStoredPrincipals(): Promise<StoredPrincipals[]> {
  const modules = [
    await import('../protocols/mqtt/sessions/state-records/record-users.ts'),
    await import('./features/delayed/records.ts'),
    await import('./features/queues/state-records.ts'),
  ];
  return modules.map(({ STORED_PRINCIPALS }) => STORED_PRINCIPALS);
}

const importKafka = () => import('../protocols/kafka/front-end.ts');
const importMqtt = () => import('../protocols/mqtt/front-end.ts');

/** @throws StorageError, HubError or BrokerError with a user-facing message, after closing everything it opened */
export function startBroker(config: BrokerConfig, log: Logger, options: StartOptions = {}): Promise<Broker> {
  const starting = runBroker(config, log, services(options), options);
  // An embedded hub may run under Jest, whose loader fails on concurrent imports that share a module.
  if (options.configOrigin?.kind === 'embedded') return starting;
  const hasListener = (...protocols: string[]) =>
    config.listeners.some(({ protocol }) => protocols.includes(protocol));
  void preload([
    ...(hasListener('kafka') ? [importKafka] : []),
    ...(hasListener('mqtt', 'mqtt-ws') ? [importMqtt] : []),
    ...(options.imports ?? []),
  ]);
  return starting;
}

/** Imports block the event loop. This pause lets the stores handle completed I/O and issue more. */
const BETWEEN_IMPORTS_MS = 2;

async function preload(imports: readonly (() => Promise<unknown>)[]): Promise<void> {
  for (const load of imports) {
    await new Promise((resolve) => timers.setTimeout(resolve, BETWEEN_IMPORTS_MS));
    // A failure is reported where the module is used.
    await load().catch(() => {});
  }
}
