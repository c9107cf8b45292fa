// Runs the manual's worked examples as a reader would, and compares the output that the pages show.
import { readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { MANUAL_PAGES } from '../docs/pages.ts';
import { examplesOf, type Step } from '../docs/worked-examples.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import type { InteropCase, ProgramName } from './case.ts';
import { withOldSite } from './old-site.ts';
import { startPostgres } from './postgres-server.ts';
import { STARTS_HUB, substitutePorts, Terminal } from './terminal.ts';

const root = join(import.meta.dirname, '../..');
const EXAMPLE_MS = 180_000;
const NEEDS: readonly (readonly [RegExp, ...ProgramName[]])[] = [
  [/\bkcat\b/, 'kcat'],
  [/\bmosquitto_[ps]ub\b/, 'mosquitto_pub', 'mosquitto_sub'],
  [/^mosquitto /m, 'mosquitto'],
  [/^polylog import kafka /m, 'kafka-broker', 'mosquitto'],
  [/\bcurl\b/, 'curl'],
  [/^etcd$/m, 'etcd'],
  [/\bpromtool\b/, 'promtool'],
  [/\bpsql\b/, 'postgres'],
  [/^duckdb /m, 'python-parquet'],
  [/\bpython3\b/, 'python-kafka', 'python-mqtt'],
];

const examplesIn = (file: string) => examplesOf(readFileSync(join(root, file), 'utf8'));

function withEarlierPage(step: Step): Step[] {
  return step.kind === 'continues' ? [...examplesIn(`docs/${step.page}`).values()].flat() : [step];
}

export const manualCases: readonly InteropCase[] = MANUAL_PAGES.flatMap((file) =>
  [...examplesIn(file)].map(([name, ownSteps]) => {
    const steps = ownSteps.flatMap(withEarlierPage);
    const commands = steps.map((step) => ('command' in step ? step.command : '')).join('\n');
    const needs = NEEDS.flatMap(([pattern, ...programs]) => (pattern.test(commands) ? programs : []));
    const hubSteps = STARTS_HUB.test(commands) ? [] : ['polylog init', 'polylog start'].map(commandStep);
    return {
      name: `manual: ${basename(file, '.md')}, ${name}`,
      needs,
      timeoutMs: EXAMPLE_MS,
      run: () => runExample([...hubSteps, ...steps], needs),
    };
  }),
);

function commandStep(command: string): Step {
  return { kind: 'command', command, mode: 'succeeds', prints: [] };
}

async function runExample(steps: readonly Step[], needs: readonly ProgramName[]): Promise<void> {
  const directory = temporaryDirectory();
  const ports = await substitutePorts();
  const postgres = needs.includes('postgres') ? await startPostgres() : undefined;
  ports.set(5432, postgres?.port ?? (await freePort()));
  const terminal = new Terminal(directory.path, ports, EXAMPLE_MS);
  try {
    await postgres?.query("ALTER USER hub PASSWORD 'secret'");
    const perform = async (): Promise<void> => {
      for (const step of steps) await terminal.perform(step);
    };
    const oldPorts = { kafka: ports.get(9092)!, mqtt: ports.get(1883)! };
    await (needs.includes('kafka-broker')
      ? withOldSite(join(directory.path, 'work'), oldPorts, perform)
      : perform());
  } finally {
    await terminal.close();
    await postgres?.stop();
    directory.remove();
  }
}
