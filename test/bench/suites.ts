// The suites of `npm run bench`, in the order in which they are run.
import type { Scenario } from './probe.ts';

export interface Suite {
  /** Imports on demand, because an older checkout under `--against` lacks the source files of newer suites. */
  readonly load: () => Promise<readonly Scenario[]>;
  /** Whether one hub and its peers run for the whole suite. Otherwise each probe starts its own. */
  readonly hasBrokers: boolean;
}

export const SUITES = {
  production: {
    load: async () => (await import('./production-scenarios.ts')).productionScenarios,
    hasBrokers: false,
  },
  'low-rate': {
    load: async () => (await import('./low-rate-scenarios.ts')).lowRateScenarios,
    hasBrokers: false,
  },
  habits: { load: async () => (await import('./habit-scenarios.ts')).habitScenarios, hasBrokers: false },
  storage: {
    load: async () => [
      ...(await import('./storage-scenarios.ts')).storageScenarios,
      ...(await import('./journal-scenarios.ts')).journalScenarios,
    ],
    hasBrokers: false,
  },
  compression: {
    load: async () => (await import('./compression-scenarios.ts')).compressionScenarios,
    hasBrokers: false,
  },
  backup: { load: async () => (await import('./backup-scenarios.ts')).backupScenarios, hasBrokers: false },
  kafka: { load: async () => (await import('./kafka-scenarios.ts')).kafkaScenarios, hasBrokers: true },
  mqtt: {
    load: async () => [
      ...(await import('./mqtt-scenarios.ts')).mqttScenarios,
      ...(await import('./mqtt-catch-up.ts')).catchUpScenarios,
      ...(await import('./topic-index-scenarios.ts')).topicIndexScenarios,
    ],
    hasBrokers: true,
  },
  share: { load: async () => (await import('./share-scenarios.ts')).shareScenarios, hasBrokers: false },
  cluster: { load: async () => (await import('./cluster-scenarios.ts')).clusterScenarios, hasBrokers: false },
  forwarding: {
    load: async () => (await import('./forwarding-scenarios.ts')).forwardingScenarios,
    hasBrokers: false,
  },
  bridge: { load: async () => (await import('./bridge-scenarios.ts')).bridgeScenarios, hasBrokers: true },
  delayed: { load: async () => (await import('./delayed-scenarios.ts')).delayedScenarios, hasBrokers: false },
  sinks: { load: async () => (await import('./sink-scenarios.ts')).sinkScenarios, hasBrokers: false },
  schemas: { load: async () => (await import('./schema-scenarios.ts')).schemaScenarios, hasBrokers: false },
  series: { load: async () => (await import('./series-scenarios.ts')).seriesScenarios, hasBrokers: false },
  security: {
    load: async () => (await import('./security-scenarios.ts')).securityScenarios,
    hasBrokers: false,
  },
  'dead-sink': { load: async () => (await import('./dead-sink.ts')).deadSinkScenarios, hasBrokers: false },
  memory: {
    load: async () => [
      ...(await import('./memory-scenarios.ts')).memoryScenarios,
      ...(await import('./last-value-scenarios.ts')).lastValueScenarios,
    ],
    hasBrokers: false,
  },
  'start-up': {
    load: async () => (await import('./start-up-scenarios.ts')).startUpScenarios,
    hasBrokers: false,
  },
  aging: { load: async () => (await import('./aging-scenarios.ts')).agingScenarios, hasBrokers: false },
  dashboard: {
    load: async () => (await import('./dashboard-scenarios.ts')).dashboardScenarios,
    hasBrokers: false,
  },
  roaming: { load: async () => (await import('./roaming-scenarios.ts')).roamingScenarios, hasBrokers: false },
} as const satisfies Readonly<Record<string, Suite>>;

export type SuiteName = keyof typeof SUITES;
/** The rows to run in each suite. */
export type Selection = Map<SuiteName, readonly Scenario[]>;

export function isSuite(name: string): name is SuiteName {
  return Object.hasOwn(SUITES, name);
}

/** The rows whose name contains `only`. Long rows run only if `only` is not empty. */
export async function selectScenarios(suite: SuiteName, only: string): Promise<Scenario[]> {
  const scenarios: readonly Scenario[] = await SUITES[suite].load();
  return scenarios.filter(({ name, isLong }) => name.includes(only) && (isLong !== true || only !== ''));
}
