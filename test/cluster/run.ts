// `npm run test:cluster`. Without options, it runs the cases (*.cluster.ts) and one round of each fault. With options,
// it runs only fault rounds.
import '../overwrite-buffers.ts';
import { ok } from 'node:assert/strict';
import { inspect } from 'node:util';
import { Command } from 'commander';
import { Child } from '../helpers/child.ts';
import { requireEtcd } from './harness/etcd-cluster.ts';
import { bankWorkload } from './rounds/bank-workload.ts';
import { FAULTS } from './rounds/faults.ts';
import { MQTT_WORKLOADS } from './rounds/mqtt-workloads.ts';
import { runRounds } from './rounds/rounds.ts';
import { javaWorkload, kafkajsWorkload, librdkafkaWorkload } from './rounds/sequence-workloads.ts';
import type { WorkloadFactory } from './rounds/workload.ts';

const WORKLOADS: Readonly<Record<string, WorkloadFactory>> = {
  java: javaWorkload,
  librdkafka: librdkafkaWorkload,
  kafkajs: kafkajsWorkload,
  bank: bankWorkload,
  ...MQTT_WORKLOADS,
};

function integer(text: string): number {
  ok(/^\d+$/.test(text), `"${text}" is not a non-negative integer`);
  return Number(text);
}

const namesIn = (table: object) => (text: string) => {
  const names = text.split(',');
  for (const name of names) ok(name in table, `"${name}" is not one of ${Object.keys(table).join(', ')}`);
  return names;
};

const options = new Command('npm run test:cluster --')
  .option('--rounds <count>', 'number of fault rounds (default: one per fault)', integer)
  .option('--seed <seed>', 'seed of the fault schedule', integer, 1)
  .option('--faults <names>', 'comma-separated faults', namesIn(FAULTS), Object.keys(FAULTS))
  .option('--workloads <names>', 'comma-separated workloads', namesIn(WORKLOADS), Object.keys(WORKLOADS))
  .option('--tls', 'connect the nodes directly with TLS, which excludes network faults', false)
  .option('--shared-volume', 'keep one copy of each partition in a directory that all nodes use', false)
  .option('--keep', 'keep the logs and data after a success too', false)
  .parse()
  .opts<{
    rounds?: number;
    seed: number;
    faults: string[];
    workloads: string[];
    tls: boolean;
    sharedVolume: boolean;
    keep: boolean;
  }>();

const totals = { passed: 0, failed: 0 };

async function cases(): Promise<void> {
  const vitest = new Child('npx', ['vitest', 'run', '--project', 'cluster'], {
    timeoutMs: 7_200_000,
    echo: true,
  });
  const { code } = await vitest.finished;
  const [, passed = 0, failed = 0] = /^(\d+) passed, (\d+) failed$/m.exec(vitest.output) ?? [];
  totals.passed += Number(passed);
  totals.failed += Math.max(Number(failed), code === 0 ? 0 : 1);
}

async function faultRounds(): Promise<void> {
  const faults = options.faults.filter((name) => !(options.tls && FAULTS[name]!.needsProxies));
  const { rounds = faults.length, seed } = options;
  const workloads = options.workloads.map((name) => WORKLOADS[name]!);
  try {
    await runRounds({
      rounds,
      seed,
      faults,
      workloads,
      cluster: { isProxied: !options.tls, isSharedVolume: options.sharedVolume },
      keepFiles: options.keep,
    });
    totals.passed += 1;
  } catch (error) {
    totals.failed += 1;
    process.stdout.write(`The fault rounds with seed ${seed} failed: ${inspect(error)}\n`);
  }
}

// Exiting kills the child processes.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1));
await requireEtcd();
// One after the other: on two cores, the cases take the CPU time that the rounds' clients need to make progress.
if (process.argv.length === 2) await cases();
await faultRounds();
process.stdout.write(`${totals.passed} passed, ${totals.failed} failed\n`, () =>
  process.exit(totals.failed === 0 ? 0 : 1),
);
