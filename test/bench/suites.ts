// The suites of `npm run bench`, in the order in which they are run. Each feeds a figure of the manual.
import { clusterScenarios } from './cluster-scenarios.ts';
import { compressionScenarios } from './compression-scenarios.ts';
import { flashWearScenarios } from './flash-wear-scenarios.ts';
import { habitScenarios } from './habit-scenarios.ts';
import { lastValueScenarios } from './last-value-scenarios.ts';
import type { Probe } from './probe.ts';
import { productionScenarios } from './production-scenarios.ts';
import { schemaScenarios } from './schema-scenarios.ts';
import { seriesScenarios } from './series-scenarios.ts';

export const SUITES: Readonly<Record<string, readonly Probe[]>> = {
  production: productionScenarios,
  habits: habitScenarios,
  'flash-wear': flashWearScenarios,
  compression: compressionScenarios,
  cluster: clusterScenarios,
  schemas: schemaScenarios,
  series: seriesScenarios,
  'last-values': lastValueScenarios,
};

/** The rows whose name contains `only`. Long rows run only if `only` is not empty. */
export function selectScenarios(suite: string, only: string): Probe[] {
  return SUITES[suite]!.filter(({ name, isLong }) => name.includes(only) && (isLong !== true || only !== ''));
}
