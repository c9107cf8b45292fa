// Measures the additional start-up time and memory of a hub with 10,000 transactional ids.
// Run: npm run build && npx tsx test/bench/transactional-ids.ts [ids] [rounds]
import { join } from 'node:path';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { printTargetResult } from './filled-store.ts';
import { createTransactionalIds, type Start, startOnce } from './hub-starts.ts';
import { median } from './statistics.ts';

const IDS = Number(process.argv[2] ?? 10_000);
const ROUNDS = Number(process.argv[3] ?? 5);

const directory = temporaryDirectory();
try {
  const [none, many] = [join(directory.path, 'none'), join(directory.path, 'many')];
  await startOnce(none);
  const hub = await startHubProcess(many);
  await createTransactionalIds(hub, IDS);
  await hub.stop();
  const starts = { none: [] as Start[], many: [] as Start[] };
  for (let round = 0; round < ROUNDS; round++) {
    starts.none.push(await startOnce(none));
    starts.many.push(await startOnce(many));
  }
  const medianOf = (samples: readonly Start[], metric: keyof Start): number =>
    median(samples.map((start) => start[metric]));
  const moreMs = medianOf(starts.many, 'ms') - medianOf(starts.none, 'ms');
  const moreCpuMs = medianOf(starts.many, 'cpuMs') - medianOf(starts.none, 'cpuMs');
  const moreMib = medianOf(starts.many, 'mib') - medianOf(starts.none, 'mib');
  printTargetResult(
    `start with ${IDS.toLocaleString('en')} transactional ids`,
    `${medianOf(starts.many, 'ms').toFixed(0)} ms, with none ${medianOf(starts.none, 'ms').toFixed(0)} ms: ${moreMs.toFixed(0)} ms, ${moreCpuMs.toFixed(0)} ms of CPU and ${moreMib.toFixed(0)} MiB more`,
    '< 1 s extra',
    moreMs < 1_000,
  );
} finally {
  directory.remove();
}
