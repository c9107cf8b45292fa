// Entry point of `npm run bench:capacity`; see test/bench/README.md. Estimates what more cores and more nodes give a fleet.
import { parseArgs } from 'node:util';
import { describeMachine } from '../machine.ts';
import { printJson } from '../report.ts';
import { integerOption } from './options.ts';
import { DEFAULT_IO_THREADS, measureInTurns, printTable, System } from './systems.ts';

const WARM_UP_MS = 15_000;

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '3000' },
    rate: { type: 'string', default: '1000' },
    seconds: { type: 'string', default: '5' },
    rounds: { type: 'string', default: '3' },
  },
});
const durationMs = 1000 * integerOption(values, 'seconds', 1);
const rounds = integerOption(values, 'rounds', 1);
const load = {
  isSecured: true,
  devices: integerOption(values, 'devices', 1),
  rate: integerOption(values, 'rate', 10),
  sensors: 1,
};

printJson({ ...describeMachine(), ioThreads: `0 and ${DEFAULT_IO_THREADS}` });
const systems: System[] = [];
try {
  for (const nodes of [1, 3])
    for (const ioThreads of [0, DEFAULT_IO_THREADS]) {
      const name = `${nodes === 1 ? 'One node' : 'Three nodes'}, ${ioThreads} I/O threads`;
      systems.push(await System.start({ ...load, name, servers: { nodes, ioThreads } }));
    }
  for (const system of systems) await system.run('warmUp', WARM_UP_MS);
  await measureInTurns(systems, 'capacity', rounds, durationMs);
} finally {
  for (const system of systems) await system.close();
}
printTable(systems);
