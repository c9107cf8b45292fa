// The security suite: the cost of TLS, of access rules and of password logins. Each row compares hubs that differ
// only in their security settings.
import { join } from 'node:path';
import { createCertificates } from '../helpers/certificates.ts';
import { Generators } from './generators.ts';
import { handshakeStorm } from './handshake-storm.ts';
import { loginStorm } from './login-storm.ts';
import type { Bench, Probe, ProbeRun, Runner } from './probe.ts';
import type { Load, Metric } from './scenario.ts';
import { ANONYMOUS_LISTENER, accessRule, BENCH_RULE, startSecuredHub } from './secured-hub.ts';

const RULES = 10_000;

interface Workload {
  readonly name: string;
  readonly metric: Metric;
  readonly records: number;
  readonly prepare?: Load;
  readonly load: Load;
}

const kafkaLoad = (...args: string[]): Load => ({
  generator: 'kafka-load',
  args: ['--size', '100', '--batch', '100', ...args],
});
const PRODUCE = kafkaLoad('--mode', 'produce', '--connections', '4', '--in-flight', '5');

export const WORKLOADS: readonly Workload[] = [
  { name: 'Kafka produce', metric: 'recordsPerSecond', records: 1_000_000, load: PRODUCE },
  {
    name: 'Kafka fetch',
    metric: 'recordsPerSecond',
    records: 500_000,
    prepare: PRODUCE,
    load: kafkaLoad('--mode', 'fetch', '--laps', '6'),
  },
  {
    name: 'MQTT QoS 1, 1 → 1',
    metric: 'deliveredPerSecond',
    records: 200_000,
    load: { generator: 'mqtt-load', args: ['--qos', '1', '--size', '64', '--window', '1000'] },
  },
];

interface Variant {
  readonly listener?: string;
  readonly sections?: string;
  readonly generators?: Generators;
}

export async function compare(
  bench: Bench,
  workload: Workload,
  variants: Record<string, Variant>,
): Promise<ProbeRun> {
  const { prepare, load } = workload;
  const runners: Record<string, Runner> = {};
  const stops: (() => Promise<void>)[] = [];
  const close = async () => void (await Promise.all(stops.map((stop) => stop())));
  let runs = 0;
  try {
    for (const [name, { listener, sections, generators = bench.generators }] of Object.entries(variants)) {
      const broker = await startSecuredHub(join(bench.directory, name), listener, sections);
      stops.push(broker.stop);
      runners[name] = async () => {
        const run = { broker, topic: `bench-${runs++}`, records: Math.ceil(workload.records * bench.scale) };
        const prepared = prepare && (await generators.run(prepare, run));
        return generators.run(load, { ...run, records: prepared?.records ?? run.records });
      };
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { runners, close };
}

const tlsCost = (workload: Workload): Probe => ({
  name: `TLS, ${workload.name}`,
  metric: workload.metric,
  targets: [{ against: 'plaintext', metric: workload.metric, atLeast: 0.7 }],
  async open(bench) {
    const { toml } = await createCertificates(bench.directory);
    const generators = await Generators.withTls(bench.directory, bench.scale);
    return compare(bench, workload, { plaintext: {}, hub: { listener: toml, generators } });
  },
});

/** Half of the rules apply to the measured client, so that a lookup by user cannot skip them all. */
function fillerRule(index: number): string {
  const resources = [`topic = "orders-${index}"`, `topic = "team-${index}-*"`, `mqtt = "plant/${index}/+/#"`];
  const user = index % 2 === 0 ? 'ANONYMOUS' : `device-${index}`;
  return accessRule(user, index % 5 === 0 ? 'deny' : 'allow', resources[index % resources.length]!);
}

const ruleCost = (workload: Workload): Probe => ({
  name: `10,000 rules, ${workload.name}`,
  metric: workload.metric,
  targets: [{ against: 'no security', metric: workload.metric, atLeast: 0.9 }],
  open(bench) {
    const sections = Array.from({ length: RULES - 1 }, (_, index) => fillerRule(index)).join('') + BENCH_RULE;
    return compare(bench, workload, { 'no security': {}, hub: { listener: ANONYMOUS_LISTENER, sections } });
  },
});

export const securityScenarios: readonly Probe[] = [
  ...WORKLOADS.map(tlsCost),
  ...WORKLOADS.map(ruleCost),
  loginStorm,
  handshakeStorm,
];
