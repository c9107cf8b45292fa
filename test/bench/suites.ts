// The suites of `npm run bench`, in the order in which they are run. Each feeds a figure of the manual.
import { clusterScenarios } from './cluster-scenarios.ts';
import { compressionScenarios } from './compression-scenarios.ts';
import { flashWearScenarios } from './flash-wear-scenarios.ts';
import type { Probe } from './probe.ts';
import { productionScenarios } from './production-scenarios.ts';

export const SUITES: Readonly<Record<string, readonly Probe[]>> = {
  production: productionScenarios,
  'flash-wear': flashWearScenarios,
  compression: compressionScenarios,
  cluster: clusterScenarios,
};
