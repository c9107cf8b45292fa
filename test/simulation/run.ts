// The command line of `npm run simulate`. See README.md.
import { parseArgs } from 'node:util';
import { loadSimulation } from './bundle.ts';
import { RULES, type SafetyRule } from './rules.ts';

const text = { type: 'string' } as const;
const { values } = parseArgs({
  options: {
    first: text,
    count: text,
    rounds: text,
    workload: text,
    faults: text,
    schedule: text,
    without: text,
    compression: { type: 'boolean' },
    trace: { type: 'boolean' },
    'shared-volume': { type: 'boolean' },
  },
});

// Stacks are printed only with --trace.
if (!values.trace) Error.stackTraceLimit = 0;

function integerOption(name: 'first' | 'count' | 'rounds'): number | undefined {
  const value = values[name];
  if (value === undefined) return undefined;
  if (/^[1-9]\d{0,8}$/.test(value)) return Number(value);
  throw new Error(`Invalid --${name} "${value}". Use a positive integer.`);
}

/** Returns the number of failed histories. If a rule is removed, it stops at the first. */
async function runSeeds(label: string, rule?: SafetyRule): Promise<number> {
  const runHistory = await loadSimulation(rule?.edits);
  const first = integerOption('first') ?? 1;
  const count = integerOption('count') ?? (values.trace ? 1 : 1_000);
  const options = {
    sharedVolume: values['shared-volume'] ?? rule?.sharedVolume,
    compression: values.compression,
    workload: values.workload ?? rule?.workload,
    schedule: values.schedule ?? rule?.schedule,
    faults: values.faults?.split(',') ?? rule?.faults,
    rounds: integerOption('rounds'),
  };
  const cpuAtStart = process.cpuUsage();
  let [failures, events] = [0, 0];
  for (let seed = first; seed < first + count; seed++) {
    const { error, trace, eventCount } = await runHistory(seed, options);
    events += eventCount;
    if (values.trace) console.log(trace.join('\n'), '\n', error ?? '');
    if (error === undefined) continue;
    failures++;
    console.log(`${label}seed ${seed} fails: ${String(error).replace(/\s+/g, ' ').slice(0, 200)}`);
    if (rule === undefined) continue;
    const control = await (await intactSimulation!)(seed, options);
    if (control.error !== undefined) throw new Error(`Seed ${seed} also fails with every rule in place.`);
    return failures;
  }
  const { user, system } = process.cpuUsage(cpuAtStart);
  const cpuMs = ((user + system) / 1000 / count).toFixed(1);
  console.log(`${label}${Math.round(events / count)} events and ${cpuMs} ms of CPU per history`);
  console.log(`${label}${count - failures} passed, ${failures} failed`);
  return failures;
}

const intactSimulation = values.without === undefined ? undefined : loadSimulation();

if (values.without === undefined) process.exitCode = (await runSeeds('')) === 0 ? 0 : 1;
else
  for (const name of values.without === 'each' ? Object.keys(RULES) : values.without.split(',')) {
    if (!Object.hasOwn(RULES, name))
      throw new Error(`Unknown rule "${name}". Use each, or one of: ${Object.keys(RULES).join(', ')}.`);
    if ((await runSeeds(`without ${name}: `, RULES[name])) === 0) process.exitCode = 1;
  }
