// The suites of `npm run bench`, in the order in which they are run.

import { agingScenarios } from './aging-scenarios.ts';
import { backupScenarios } from './backup-scenarios.ts';
import { bridgeScenarios } from './bridge-scenarios.ts';
import { clusterScenarios } from './cluster-scenarios.ts';
import { compressionScenarios } from './compression-scenarios.ts';
import { dashboardScenarios } from './dashboard-scenarios.ts';
import { deadSinkScenarios } from './dead-sink.ts';
import { delayedScenarios } from './delayed-scenarios.ts';
import { forwardingScenarios } from './forwarding-scenarios.ts';
import { journalScenarios } from './journal-scenarios.ts';
import { kafkaScenarios } from './kafka-scenarios.ts';
import { lastValueScenarios } from './last-value-scenarios.ts';
import { lowRateScenarios } from './low-rate-scenarios.ts';
import { memoryScenarios } from './memory-scenarios.ts';
import { catchUpScenarios } from './mqtt-catch-up.ts';
import { mqttScenarios } from './mqtt-scenarios.ts';
import type { Scenario } from './probe.ts';
import { productionScenarios } from './production-scenarios.ts';
import { roamingScenarios } from './roaming-scenarios.ts';
import { schemaScenarios } from './schema-scenarios.ts';
import { securityScenarios } from './security-scenarios.ts';
import { seriesScenarios } from './series-scenarios.ts';
import { shareScenarios } from './share-scenarios.ts';
import { sinkScenarios } from './sink-scenarios.ts';
import { startUpScenarios } from './start-up-scenarios.ts';
import { storageScenarios } from './storage-scenarios.ts';

export interface Suite {
  readonly scenarios: readonly Scenario[];
  /** Whether one hub and its peers run for the whole suite. Otherwise each probe starts its own. */
  readonly hasBrokers: boolean;
}

export const SUITES = {
  production: { scenarios: productionScenarios, hasBrokers: false },
  'low-rate': { scenarios: lowRateScenarios, hasBrokers: false },
  storage: { scenarios: [...storageScenarios, ...journalScenarios], hasBrokers: false },
  compression: { scenarios: compressionScenarios, hasBrokers: false },
  backup: { scenarios: backupScenarios, hasBrokers: false },
  kafka: { scenarios: kafkaScenarios, hasBrokers: true },
  mqtt: { scenarios: [...mqttScenarios, ...catchUpScenarios], hasBrokers: true },
  share: { scenarios: shareScenarios, hasBrokers: false },
  cluster: { scenarios: clusterScenarios, hasBrokers: false },
  forwarding: { scenarios: forwardingScenarios, hasBrokers: false },
  bridge: { scenarios: bridgeScenarios, hasBrokers: true },
  delayed: { scenarios: delayedScenarios, hasBrokers: false },
  sinks: { scenarios: sinkScenarios, hasBrokers: false },
  schemas: { scenarios: schemaScenarios, hasBrokers: false },
  series: { scenarios: seriesScenarios, hasBrokers: false },
  security: { scenarios: securityScenarios, hasBrokers: false },
  'dead-sink': { scenarios: deadSinkScenarios, hasBrokers: false },
  memory: { scenarios: [...memoryScenarios, ...lastValueScenarios], hasBrokers: false },
  'start-up': { scenarios: startUpScenarios, hasBrokers: false },
  aging: { scenarios: agingScenarios, hasBrokers: false },
  dashboard: { scenarios: dashboardScenarios, hasBrokers: false },
  roaming: { scenarios: roamingScenarios, hasBrokers: false },
} as const satisfies Readonly<Record<string, Suite>>;

export type SuiteName = keyof typeof SUITES;

export function isSuite(name: string): name is SuiteName {
  return Object.hasOwn(SUITES, name);
}

/** The rows whose name contains `only`. Long rows run only if `only` is not empty. */
export function selectScenarios(suite: SuiteName, only: string): Scenario[] {
  const { scenarios }: Suite = SUITES[suite];
  return scenarios.filter(({ name, isLong }) => name.includes(only) && (isLong !== true || only !== ''));
}
