// Entry point of `npm run bench:stack`; see test/bench/README.md. Runs the fleet against the hub and against the three
// programs that it replaces. Prints one line of JSON per round, and then a table of the medians.
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../../helpers/child.ts';
import { OWN_CHECKOUT, programOf, temporaryDirectory } from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { describeMachine } from '../machine.ts';
import { formatNumber, median } from '../statistics.ts';
import { Fleet } from './fleet.ts';
import { startHubTarget } from './hub-target.ts';
import { integerOption } from './options.ts';
import { SECURED_MEMORY_MIB, startSecuredTarget } from './secured-target.ts';
import { measureFigures, type System } from './stack-figures.ts';
import { prepareStack, startStackTarget } from './stack-target.ts';
import type { FleetTarget } from './target.ts';

const OPEN_MEMORY_MIB = 1024;

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '9000' },
    rate: { type: 'string', default: '1000' },
    sensors: { type: 'string', default: '20' },
    steady: { type: 'string', default: '300' },
    rounds: { type: 'string', default: '3' },
    'kafka-heap': { type: 'string', default: '192' },
    open: { type: 'boolean', default: false },
  },
});
const devices = integerOption(values, 'devices', 1);
const rate = integerOption(values, 'rate', 10);
const steadyMs = 1000 * integerOption(values, 'steady', 1);
const rounds = integerOption(values, 'rounds', 1);

const memoryMiB = values.open ? OPEN_MEMORY_MIB : SECURED_MEMORY_MIB;

const startHub = (directory: string) =>
  (values.open ? startHubTarget : startSecuredTarget)({
    directory,
    devices,
    program: programOf(OWN_CHECKOUT),
    nodes: 1,
    unrelatedPartitions: 0,
    usesTls: false,
    usesPasswords: false,
    memoryMiB,
    connections: 2 * devices,
  });
const print = (line: string) => process.stdout.write(`${line}\n`);

async function openSystem(name: string, target: FleetTarget): Promise<System> {
  const fleet = await Fleet.open(target, {
    devices,
    readsSettings: false,
    retryMs: 1000,
    sensors: integerOption(values, 'sensors', 1),
    readingsPerSecond: 0.9 * rate,
    commandsPerSecond: 0.1 * rate,
    unrelatedPerSecond: 0,
  });
  return { name, target, fleet, runs: [] };
}

const problem = await prepareStack();
if (problem !== undefined) throw new Error(`The comparison cannot run: ${problem}.`);
keepDefaultIoThreads();
print(JSON.stringify(describeMachine(memoryMiB * 2 ** 20)));
const directory = temporaryDirectory();
const systems: System[] = [];
try {
  systems.push(await openSystem('Polylog', await startHub(directory.path)));
  systems.push(
    await openSystem(
      'Mosquitto, Kafka and a connector',
      await startStackTarget(directory.path, devices, !values.open, integerOption(values, 'kafka-heap', 1)),
    ),
  );
  await measureFigures(systems, steadyMs, rounds);
  for (const { fleet } of systems) await fleet.close();
} finally {
  for (const { name, target, runs } of systems) {
    for (const figures of runs) print(JSON.stringify({ system: name, ...figures }));
    await target.close();
  }
  await killChildrenExcept(new Set());
  directory.remove();
}
print(`\n| Measurement | ${systems.map(({ name }) => name).join(' | ')} |\n|---|---|---|`);
for (const label of Object.keys(systems[0]!.runs[0]!)) {
  const cells = systems.map(({ runs }) => formatNumber(median(runs.map((figures) => figures[label]!))));
  print(`| ${label} | ${cells.join(' | ')} |`);
}
process.exit(0);
