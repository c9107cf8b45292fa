// Entry point of `npm run bench:fleet`; see test/bench/README.md. Prints one line of JSON per phase.
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../../helpers/child.ts';
import {
  OWN_CHECKOUT,
  programOf,
  takeUnexpectedExits,
  temporaryDirectory,
} from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { describeMachine } from '../machine.ts';
import { residentMiB } from '../process-usage.ts';
import { printJson } from '../report.ts';
import { Fleet } from './fleet.ts';
import { startHubTarget } from './hub-target.ts';
import { integerOption } from './options.ts';
import { runPhases } from './phases.ts';
import { SECURED_MEMORY_MIB, startSecuredTarget } from './secured-target.ts';

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '9000' },
    rate: { type: 'string', default: '1000' },
    sensors: { type: 'string', default: '20' },
    unrelated: { type: 'string', default: '0' },
    nodes: { type: 'string', default: '1' },
    memory: { type: 'string' },
    steady: { type: 'string', default: '300' },
    outage: { type: 'string', default: '15' },
    timeout: { type: 'string', default: '120' },
    'silent-after': { type: 'string', default: '0' },
    until: { type: 'string' },
    secure: { type: 'boolean', default: false },
    'post-quantum': { type: 'boolean', default: false },
    heap: { type: 'boolean', default: false },
    tls: { type: 'boolean', default: false },
    passwords: { type: 'boolean', default: false },
    settings: { type: 'boolean', default: false },
    checkout: { type: 'string', default: OWN_CHECKOUT },
  },
});

const integer = (name: keyof typeof values, min: number) => integerOption(values, name, min);

const devices = integer('devices', 1);
const rate = integer('rate', 0);
const unrelatedPartitions = integer('unrelated', 0);
const defaultMemoryMiB = values.secure ? SECURED_MEMORY_MIB : 1024;
const memoryMiB = values.memory === undefined ? defaultMemoryMiB : integer('memory', 128);
const durations = {
  steadyMs: 1000 * integer('steady', 0),
  outageMs: 1000 * integer('outage', 0),
  timeoutMs: 1000 * integer('timeout', 1),
  silentAfterMs: 1000 * integer('silent-after', 0),
};
if (!values.secure && (values.heap || values['post-quantum'] || durations.silentAfterMs > 0))
  throw new Error('--heap, --post-quantum and --silent-after need --secure.');
if (values.secure && (values.settings || unrelatedPartitions > 0))
  throw new Error('--secure runs the generated file, so it excludes --settings and --unrelated.');

keepDefaultIoThreads();
const machine = {
  ...describeMachine(memoryMiB * 2 ** 20),
  ...(resolve(values.checkout) !== OWN_CHECKOUT && { ioThreads: `the default of ${values.checkout}` }),
};
process.stdout.write(`${JSON.stringify(machine)}\n`);
const directory = temporaryDirectory();
let hasPassed = true;
try {
  const target = await (values.secure ? startSecuredTarget : startHubTarget)({
    devices,
    directory: directory.path,
    program: programOf(resolve(values.checkout)),
    nodes: integer('nodes', 1),
    unrelatedPartitions,
    isPostQuantum: values['post-quantum'],
    reportsHeap: values.heap,
    usesTls: values.tls,
    usesPasswords: values.passwords,
    memoryMiB,
    connections: 2 * devices,
    ...(durations.silentAfterMs > 0 && {
      toml: `mqtt.silent_after = { "*" = "${durations.silentAfterMs}ms" }`,
    }),
  });
  if ('addSeconds' in target) {
    const memory = { residentMiB: Math.max(...target.pids.map(residentMiB)) };
    printJson({ phase: 'devices add', passed: true, seconds: target.addSeconds, ...memory });
  }
  const fleet = await Fleet.open(target, {
    devices,
    readsSettings: values.settings,
    retryMs: 1000,
    sensors: integer('sensors', 1),
    readingsPerSecond: 0.9 * rate,
    commandsPerSecond: 0.1 * rate,
    unrelatedPerSecond: unrelatedPartitions / 10,
  });
  for await (const result of runPhases(target, fleet, durations)) {
    const passed = result.passed && result.peakMiB <= memoryMiB;
    hasPassed &&= passed;
    printJson({ ...result, passed });
    if (result.phase === values.until) break;
    // The later phases need a complete fleet.
    if (!result.passed && result.phase !== 'clean stop') break;
  }
  process.stdout.write(`${JSON.stringify({ readings: fleet.readings, commands: fleet.commands })}\n`);
  await target.close();
} finally {
  for (const report of takeUnexpectedExits()) process.stderr.write(`${report}\n`);
  await killChildrenExcept(new Set());
  directory.remove();
}
// The clients would otherwise keep reconnecting.
process.exit(hasPassed ? 0 : 1);
