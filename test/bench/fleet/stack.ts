// Entry point of `npm run bench:stack`; see test/bench/README.md. Runs the fleet against the hub without and with I/O threads,
// and against the three programs that it replaces. Prints one line of JSON per turn, and then a table.
import { parseArgs } from 'node:util';
import { describeMachine } from '../machine.ts';
import { printJson } from '../report.ts';
import { integerOption } from './options.ts';
import { DEFAULT_IO_THREADS, measureInTurns, printTable, type Setup, System } from './systems.ts';

/** The JVM needs far longer than V8 to compile its hot code. */
const WARM_UP_MS = 75_000;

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
const steadyMs = 1000 * integerOption(values, 'steady', 1);
const rounds = integerOption(values, 'rounds', 1);
const load = {
  isSecured: !values.open,
  devices: integerOption(values, 'devices', 1),
  rate: integerOption(values, 'rate', 10),
  sensors: integerOption(values, 'sensors', 1),
};
const servers: Record<string, Setup['servers']> = {
  'Mosquitto, Kafka and a connector': { kafkaHeapMiB: integerOption(values, 'kafka-heap', 1) },
  Polylog: { nodes: 1, ioThreads: 0 },
  // Without TLS, the default is no threads.
  ...(load.isSecured && { 'Polylog with I/O threads': { nodes: 1, ioThreads: DEFAULT_IO_THREADS } }),
};

printJson({ ...describeMachine(), ioThreads: `0 and ${DEFAULT_IO_THREADS}` });
const systems: System[] = [];
try {
  for (const name in servers) systems.push(await System.start({ ...load, name, servers: servers[name]! }));
  for (const system of systems) await system.run('warmUp', Math.min(WARM_UP_MS, 5 * steadyMs));
  await measureInTurns(systems, 'steady', rounds, steadyMs);
  await measureInTurns(systems, 'highestRate', rounds);
  // The crashes come last, because a restarted process is cold.
  await measureInTurns(systems, 'crash', rounds);
} finally {
  for (const system of systems) await system.close();
}
printTable(systems);
