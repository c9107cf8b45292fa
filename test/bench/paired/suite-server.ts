// The child process of suite-process.ts. It runs the hub's side of a suite's rows, one round per request.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { Generators } from '../generators.ts';
import { type Broker, startHub } from '../peers.ts';
import type { ProbeRun, Scenario } from '../probe.ts';
import { describeFailure, missingGenerator, openScenario, type Round } from '../rounds.ts';
import type { Result } from '../scenario.ts';
import { SUITES, type Suite } from '../suites.ts';
import type { Reply, Request, SuiteSettings } from './suite-process.ts';

const { suite, scale, gib } = JSON.parse(process.argv[2]!) as SuiteSettings;
// The parent gives this process its own temporary directory.
const suiteDirectory = tmpdir();
keepDefaultIoThreads();
const generators = new Generators(suiteDirectory, scale);
const { load, hasBrokers }: Suite = SUITES[suite];
let prepared: Promise<[readonly Scenario[], unknown]> | undefined;
const brokers: Broker[] = [];
let directory: string | undefined;
let probeRun: ProbeRun | undefined;

process.on('message', (request: Request) => {
  const reply = (message: Reply) => process.send!(message);
  handle(request).then(
    (result) => reply({ result }),
    async (error: unknown) => reply({ error: await describeFailure(error) }),
  );
});
process.on('disconnect', () => process.exit());

async function handle(request: Request): Promise<Result> {
  prepared ??= Promise.all([load(), generators.build()]);
  const [scenarios] = await prepared;
  if (request.type === 'round') return runRound(probeRun!);
  await (request.type === 'open' ? open(scenarios.find(({ name }) => name === request.row)!) : close());
  return {};
}

async function open(scenario: Scenario): Promise<void> {
  const problem = missingGenerator(scenario, generators);
  if (problem !== undefined) throw new Error(problem);
  directory = mkdtempSync(join(suiteDirectory, 'row-'));
  if (hasBrokers) brokers.push(await startHub(join(directory, 'suite-hub')));
  const peers = async () => [];
  const bench = { generators, directory, suiteDirectory, scale, gib, hasBaselines: false, peers };
  probeRun = await openScenario(scenario, { suite, brokers, bench, rounds: 1, rows: [] });
}

async function runRound({ runners, needsBaselines }: ProbeRun): Promise<Result> {
  const round: Round = {};
  for (const [name, runner] of Object.entries(runners)) {
    if (name === 'hub') return runner(round);
    if (needsBaselines) round[name] = await runner(round);
  }
  throw new Error('the row has no runner named "hub"');
}

async function close(): Promise<void> {
  const opened = probeRun;
  probeRun = undefined;
  await opened?.close();
  for (const broker of brokers.splice(0)) await broker.stop();
  if (directory !== undefined) rmSync(directory, { recursive: true, force: true });
}
