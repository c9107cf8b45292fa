// A test file's name selects the command that runs it.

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
