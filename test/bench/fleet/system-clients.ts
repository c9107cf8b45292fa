// The child process of a `System`. It starts the servers and their fleet, and then runs the stages that it is sent.
import { run } from '../../helpers/child.ts';
import { OWN_PROGRAM, takeUnexpectedExits, temporaryDirectory } from '../../helpers/hub-process.ts';
import { Fleet } from './fleet.ts';
import { startHubTarget } from './hub-target.ts';
import { SECURED_MEMORY_MIB, startSecuredTarget } from './secured-target.ts';
import { prepareStack, startStackTarget } from './stack-target.ts';
import { type Stage, Stages } from './stages.ts';
import type { Setup } from './systems.ts';
import type { FleetTarget } from './target.ts';

const OPEN_MEMORY_MIB = 1024;
const CONNECT_TIMEOUT_MS = 600_000;

const { servers, isSecured, devices, rate, sensors }: Setup = JSON.parse(process.argv[2]!);
const directory = temporaryDirectory();
// An earlier listener has killed the servers.
process.once('exit', () => {
  for (const report of takeUnexpectedExits()) process.stderr.write(`${report}\n`);
  directory.remove();
});

async function startTarget(): Promise<FleetTarget> {
  if ('kafkaHeapMiB' in servers) {
    const problem = await prepareStack();
    if (problem !== undefined) throw new Error(`The comparison cannot run: ${problem}.`);
    return startStackTarget(directory.path, devices, isSecured, servers.kafkaHeapMiB);
  }
  return (isSecured ? startSecuredTarget : startHubTarget)({
    ...servers,
    directory: directory.path,
    devices,
    program: OWN_PROGRAM,
    unrelatedPartitions: 0,
    usesTls: false,
    usesPasswords: false,
    memoryMiB: isSecured ? SECURED_MEMORY_MIB : OPEN_MEMORY_MIB,
    connections: 2 * devices,
  });
}

const target = await startTarget();
const close = (): Promise<never> => target.close().then(() => process.exit());
if (!process.connected) await close();
process.once('disconnect', close);
const fleet = await Fleet.open(target, {
  devices,
  readsSettings: false,
  retryMs: 1000,
  sensors,
  readingsPerSecond: 0.9 * rate,
  commandsPerSecond: 0.1 * rate,
  unrelatedPerSecond: 0,
});
await fleet.connect(CONNECT_TIMEOUT_MS);
const stages = new Stages(target, fleet);
process.on('message', async ([stage, durationMs]: [Stage, number]) => {
  // Otherwise this system's flushes would wait for the previous one's dirty pages.
  await run('sync', []);
  process.send!(await stages[stage](durationMs));
});
process.send!({});
