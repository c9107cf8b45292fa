// A test file's name selects the command that runs it.
import { basename, matchesGlob } from 'node:path';

/** `.ci/run` runs the first three whole, and the others as parts. */
export const TIERS = {
  /** `npm test`: files that take less than about a second, and the main job on a whole hub. */
  quick: { include: ['test/**/*.test.ts'], exclude: ['test/**/*.*.test.ts'] },
  /** `npm run test:slow`: the other files that need only Node. */
  slow: { include: ['test/**/*.slow.test.ts'] },
  /** Also `npm run test:slow`, each in a new process, because they measure the heap or pending requests. */
  isolated: { include: ['test/**/*.isolated.test.ts'] },
  /** `npm run test:long`: the longest files that need only Node. */
  long: { include: ['test/**/*.long.test.ts'] },
  cluster: { include: ['test/cluster/*.cluster.ts'] },
  limits: { include: ['test/limits/*.limits.ts'] },
  browser: { include: ['test/browser/*.browser.ts'] },
  habits: { include: ['test/habits/*.habit.ts'] },
  comparison: { include: ['test/commands/mosquitto/*.comparison.ts'] },
  controllers: { include: ['test/controllers/*.controller.ts'] },
};

export type Tier = keyof typeof TIERS;

const NODE_ONLY: readonly Tier[] = ['quick', 'slow', 'isolated', 'long'];

/**
 * The tiers in which Vitest looks for files. A long suite needs other programs, so it takes part only if `--project` names
 * it, or if a filter ends like the names of its files, as `upgrade.cluster.ts` does.
 */
export function selectTiers(projects: readonly string[], filters: readonly string[]): Tier[] {
  const names = filters.map((filter) => basename(filter).replace(/:\d+$/, ''));
  return (Object.keys(TIERS) as Tier[]).filter(
    (tier) =>
      NODE_ONLY.includes(tier) ||
      projects.some((pattern) => matchesGlob(tier, pattern)) ||
      names.some((name) => matchesGlob(name, basename(TIERS[tier].include[0]!))),
  );
}
