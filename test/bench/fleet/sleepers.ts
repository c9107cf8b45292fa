// Entry point of `npm run bench:sleepers`; see test/bench/README.md. Measures a secured fleet that is mostly offline.
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../../helpers/child.ts';
import { OWN_CHECKOUT, temporaryDirectory } from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { eventually, until } from '../../helpers/wait.ts';
import { describeMachine } from '../machine.ts';
import { whenQuiet } from '../measured-hub.ts';
import { inParallel } from '../mqtt-work.ts';
import { builtProgramOf } from '../paired/other-checkout.ts';
import { peakResidentMiB, processCpuSeconds, residentMiB } from '../process-usage.ts';
import { printJson } from '../report.ts';
import { Device } from './device.ts';
import { Ledger } from './ledger.ts';
import { integerOption } from './options.ts';
import { startSecuredTarget } from './secured-target.ts';

const AWAKE_AT_ONCE = 50;
const ROUNDS = 2;
const TIMEOUT_MS = 120_000;

const { values } = parseArgs({
  options: {
    devices: { type: 'string', default: '100000' },
    waking: { type: 'string', default: '3000' },
    history: { type: 'string', default: '100' },
    memory: { type: 'string', default: '2048' },
    checkout: { type: 'string', default: OWN_CHECKOUT },
  },
});
const devices = integerOption(values, 'devices', 2);
const waking = Math.min(devices >> 1, integerOption(values, 'waking', 1));
const history = integerOption(values, 'history', 1);
const memoryMiB = integerOption(values, 'memory', 128);
const program = builtProgramOf(values.checkout);

keepDefaultIoThreads();
printJson(describeMachine(memoryMiB * 2 ** 20));
const directory = temporaryDirectory();
try {
  const target = await startSecuredTarget({
    directory: directory.path,
    program,
    devices,
    memoryMiB,
    nodes: 1,
  });
  const usage = async () => {
    const pid = target.pids[0]!;
    await whenQuiet(pid);
    return { cpuSeconds: processCpuSeconds(pid), MiB: residentMiB(pid), peakMiB: peakResidentMiB(pid) };
  };
  printJson({ phase: 'devices add', seconds: target.addSeconds, ...(await usage()) });

  await target.stopNode('SIGTERM');
  const startMs = performance.now();
  await target.startNode();
  printJson({ phase: 'start', seconds: (performance.now() - startMs) / 1000, ...(await usage()) });

  const commands = new Ledger();
  const options = { ...target.access, readsSettings: false, retryMs: 0, readings: new Ledger(), commands };
  const fleetOf = (first: number, startsClean: boolean) =>
    Array.from({ length: waking }, (_, number) =>
      Object.assign(new Device(first + number, options), { startsClean }),
    );
  const [persistent, clean] = [fleetOf(0, false), fleetOf(waking, true)];
  const wakeAll = async (phase: string, sleepers: readonly Device[], isDone: (number: number) => boolean) => {
    const before = await usage();
    await inParallel(waking, AWAKE_AT_ONCE, async (number) => {
      const device = sleepers[number]!;
      device.start();
      await eventually(() => device.isOnline && isDone(number), { timeoutMs: TIMEOUT_MS });
      device.disconnect();
    });
    const { cpuSeconds, ...memory } = await usage();
    const cpuMsPerDevice = (1000 * (cpuSeconds - before.cpuSeconds)) / waking;
    printJson({ phase, cpuMsPerDevice, ...memory });
    return cpuMsPerDevice;
  };
  await wakeAll('first connection', persistent, () => true);
  await wakeAll('first clean connection', clean, () => true);

  const backend = await target.openBackend(() => undefined);
  const sendAndWake = async (phase: string, sleepers: readonly Device[], count = 1) => {
    const messages = Array.from({ length: count }, () =>
      sleepers.map(({ name }) => ({ ...commands.create(), topic: `commands/${name}/set` })),
    ).flat();
    for (let first = 0; first < messages.length; first += 1000)
      await until('the commands are stored', () => backend.send(messages.slice(first, first + 1000)));
    return wakeAll(phase, sleepers, (number) => commands.hasReceived(messages.at(number - waking)!.id));
  };
  // The kinds alternate, so that neither gets the warmer hub.
  const compare = async (suffix: string) => {
    let [persistentMs, cleanMs] = [0, 0];
    for (let round = 0; round < ROUNDS; round++) {
      if (round % 2 === 1) cleanMs += await sendAndWake(`clean wake-up${suffix}`, clean);
      persistentMs += await sendAndWake(`wake-up${suffix}`, persistent);
      if (round % 2 === 0) cleanMs += await sendAndWake(`clean wake-up${suffix}`, clean);
    }
    printJson({ phase: `comparison${suffix}`, cleanToPersistent: cleanMs / persistentMs });
  };
  await compare('');
  await sendAndWake(`${history} commands, clean`, clean, history);
  await compare(', later');
  await backend.close();
  await target.close();
} finally {
  await killChildrenExcept(new Set());
  directory.remove();
}
process.exit(0);
