// The composition root: registers the protocol front ends and starts a broker. The front ends are large, so to shorten
// startup they are imported while the stores wait for disk I/O.

import { guardHooks } from '../protocols/mqtt/guarded-hooks.ts';
import type { Hooks } from '../protocols/mqtt/hooks.ts';
import { memoryLimits } from '../protocols/mqtt/limits/memory-limits.ts';
import type { Logger } from '../protocols/port/index.ts';
import { startWorker } from '../storage/base/start-worker.ts';
import { timers } from '../storage/base/timers.ts';
import type { BrokerConfig } from './config/broker-config.ts';
import { automaticFetchThreads } from './config/kafka-schema.ts';
import { availableMemory } from './config/memory.ts';
import type { FrontEndFactory } from './lifecycle/front-ends.ts';
import { type Broker, type BrokerOptions, runBroker } from './lifecycle/running-broker.ts';

interface StartOptions extends BrokerOptions {
  readonly mqttHooks?: Hooks;
  /** Whether fetch threads are used if `kafka.fetch_threads` is unset. */
  readonly hasFetchThreads?: boolean;
}

const frontEnds = ({ mqttHooks = {}, hasFetchThreads = false }: StartOptions): readonly FrontEndFactory[] => [
  {
    protocol: 'kafka',
    create: async (hub, config, source) => {
      const countMax =
        config.kafka.fetchThreads ??
        (hasFetchThreads ? automaticFetchThreads(config.memory ?? availableMemory()) : 0);
      const threads = countMax > 0 ? { countMax, start: () => startWorker('src/fetch.worker') } : undefined;
      const frontEnd = await (await importKafka()).createKafkaFrontEnd(
        hub,
        { ...config.kafka, threads },
        source,
      );
      return { frontEnd, reconfigure: ({ kafka }) => frontEnd.reconfigure(kafka) };
    },
  },
  {
    protocol: 'mqtt',
    transports: ['mqtt-ws'],
    create: async (hub, config, source) => {
      const hooks = guardHooks(mqttHooks, hub.log);
      const limits = memoryLimits(config.memory ?? availableMemory());
      const frontEnd = (await importMqtt()).createMqttFrontEnd(
        hub,
        { ...limits, ...config.mqtt },
        hooks,
        source,
      );
      return { frontEnd, reconfigure: ({ mqtt }) => frontEnd.reconfigure({ ...limits, ...mqtt }) };
    },
  },
  {
    protocol: 'sinks',
    create: async (hub, config, _source, others) => {
      const { createSinkFrontEnd } = await import('../protocols/sinks/front-end.ts');
      const { recordJson } = await import('./admin/records/json.ts');
      const mqttRecords = () => others().find(({ messaging }) => messaging !== undefined)?.messaging?.records;
      const frontEnd = createSinkFrontEnd(hub, config.sinks ?? [], { recordJson, mqttRecords });
      return { frontEnd, reconfigure: ({ sinks = [] }) => frontEnd.reconfigure(sinks) };
    },
  },
  {
    protocol: 'delayed',
    create: async (hub, config, _source, others) => {
      const { createDelayFrontEnd } = await import('../protocols/delayed/front-end.ts');
      const messaging = () => others().find((other) => other.messaging !== undefined)?.messaging;
      const frontEnd = await createDelayFrontEnd(hub, config.delayed, messaging);
      return { frontEnd, reconfigure: ({ delayed }) => frontEnd.reconfigure(delayed) };
    },
  },
];

const importKafka = () => import('../protocols/kafka/front-end.ts');
const importMqtt = () => import('../protocols/mqtt/front-end.ts');

/** @throws StorageError, HubError or BrokerError with a user-facing message, after closing everything it opened */
export function startBroker(config: BrokerConfig, log: Logger, options: StartOptions = {}): Promise<Broker> {
  const starting = runBroker(config, log, frontEnds(options), options);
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
