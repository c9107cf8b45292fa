// `npm run soak`: runs an accelerated year, and fails if any cost is higher at its end than after its first month.
import { ok } from 'node:assert/strict';
import { parseArgs } from 'node:util';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { Day, settingsOf, WEEK } from './churn.ts';
import { measure, measureMemory } from './figures.ts';
import { combine, compare, type Figures } from './level.ts';
import { MachineSpeed } from './machine-speed.ts';
import { Site } from './site.ts';

interface Mode {
  readonly nodes: number;
  /** The indexes of the nodes that take turns at the daily restart. */
  readonly restarted: readonly number[];
}

/** A restart would hide a leak, so `uptime` and the first node of `cluster` run without one. */
const MODES: Record<string, Mode> = {
  single: { nodes: 1, restarted: [0] },
  uptime: { nodes: 1, restarted: [] },
  cluster: { nodes: 3, restarted: [1, 2] },
};
/** One restart in this many is a kill -9. */
const CRASH_PERIOD = 14;
const CRASH_DAY = 3;

const { values: options } = parseArgs({
  options: {
    mode: { type: 'string', default: Object.keys(MODES).join() },
    days: { type: 'string', default: '364' },
    baseline: { type: 'string', default: '28' },
    untimed: { type: 'boolean', default: false },
    verbose: { type: 'boolean', default: false },
    keep: { type: 'boolean', default: false },
  },
});
const [days, baseline, modes] = [Number(options.days), Number(options.baseline), options.mode.split(',')];
ok(
  Number.isInteger(days) && Number.isInteger(baseline) && baseline >= WEEK && days >= baseline + WEEK,
  `--baseline must be at least ${WEEK}, and --days at least ${WEEK} more.`,
);
for (const mode of modes) ok(mode in MODES, `Unknown mode "${mode}". Use ${Object.keys(MODES).join(', ')}.`);

const print = (line: string) => process.stdout.write(`${line}\n`);
const median = (values: number[]) => values.toSorted((a, b) => a - b)[values.length >> 1]!;

/** Returns the figures of the baseline and of the last day. */
async function soak(mode: string, directory: string): Promise<Figures[]> {
  const { nodes, restarted } = MODES[mode]!;
  const endpoint = await SinkEndpoint.start();
  const site = new Site();
  const speed = new MachineSpeed();
  const results: Figures[] = [];
  const week: Figures[] = [];
  try {
    await site.start(directory, nodes, settingsOf(0, endpoint.url));
    for (let day = 1; day <= days; day++) {
      await new Day(site, day).run(endpoint.url);
      await site.skipDay();
      // Segments roll weekly, so each figure covers the week up to its day.
      const isMeasured = [baseline, days].some((last) => day <= last && day > last - WEEK);
      if (isMeasured) week.push(await measure(site));
      if (day === baseline || day === days) {
        for (const node of site.nodes) {
          const clock = await node.request('GET /api/v1/clock');
          ok(!/"(?:ahead|behind|skewed)"/.test(clock), `A node does not trust its clock: ${clock}`);
        }
        results.push({ ...combine(week.splice(0), median), ...(await measureMemory(site)) });
      }
      if (restarted.length > 0) {
        const node = site.nodes[restarted[day % restarted.length]!]!;
        const { durationMs, fileCalls } = await site.restart(node, day % CRASH_PERIOD === CRASH_DAY);
        if (options.verbose) print(`${mode}: node ${node.nodeId} started in ${Math.round(durationMs)} ms`);
        if (isMeasured && week.length > 0)
          week.push({
            'start file calls': fileCalls,
            ...(!options.untimed && {
              'start time (ms)': { 'until listening': await speed.scale(durationMs) },
            }),
          });
      }
      if (options.verbose || day % (4 * WEEK) === 0)
        print(`${mode}: day ${day} after ${process.uptime().toFixed(1)} s`);
    }
    ok(endpoint.accepted.length > 0, 'The sinks have sent nothing.');
    return results;
  } finally {
    await Promise.all([site.stop(), endpoint.close()]);
  }
}

const verdicts: boolean[] = [];

async function runMode(mode: string): Promise<void> {
  const directory = temporaryDirectory();
  const results = await soak(mode, directory.path).then(
    ([before, after]) =>
      Object.entries(after!).map(([figure, parts]) =>
        compare(figure, before![figure]!, parts, days - baseline, options.verbose),
      ),
    (error: Error) => [{ isLevel: false, lines: [`${error.stack}`] }],
  );
  print(`\n${mode}: day ${baseline} and day ${days}`);
  for (const { isLevel, lines } of results) {
    for (const line of lines) print(line);
    verdicts.push(isLevel);
  }
  if (options.keep || results.some(({ isLevel }) => !isLevel))
    print(`Logs and data are kept in ${directory.path}`);
  else directory.remove();
}

// Modes that run together would disturb each other's start times.
if (options.untimed) await Promise.all(modes.map(runMode));
else for (const mode of modes) await runMode(mode);
const failed = verdicts.filter((isLevel) => !isLevel).length;
print(`\n${verdicts.length - failed} passed, ${failed} failed`);
process.exit(failed === 0 ? 0 : 1);
