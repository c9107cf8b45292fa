// Checks that the cluster works around a single fault while it lasts, and that it then keeps its leaders in place.
import assert from 'node:assert/strict';
import { withDeadline } from '../../storage/base/timeout.ts';
import { FAULTS } from './faults.ts';
import { KafkaClient, type TopicPartition } from './kafka-client.ts';
import type { NodeProcess, SimulatedNode } from './node.ts';
import type { World } from './world.ts';

const PROBE_TOPIC = 'probe';
const PROBE_BYTES = Buffer.from('probe');
const PROBE_TIMEOUT_MS = 1_000;
const PROBE_INTERVAL_MS = 700;
/** Long enough for a node to report a link that has not reconnected since an earlier fault. */
const LINK_REPORT_MS = 3_500;
/** Longer than the delay after which leadership returns to a preferred replica. */
export const LONG_HOLD_MS = 36_000;

interface Expectation {
  /** How long the cluster may take to adapt. */
  readonly withinMs: number;
  /** Whether the struck node must be ready. Undefined if either is right. All other nodes must be. */
  readonly isReady?: boolean;
  /** Whether the struck node must stop trusting its cached users and rules. No other node may. */
  readonly isStale?: boolean;
  /** How long a request may take, if longer than usual. */
  readonly answerMs?: number;
  /** Set if no node can work around the fault on a shared volume. */
  readonly needsReplicas?: true;
}

/** By the name of the fault. */
export const EXPECTATIONS: Readonly<Record<string, Expectation>> = {
  'full-disk': { withinMs: 3_000, isReady: false, needsReplicas: true },
  'hung-disk': { withinMs: 10_000 },
  'crawling-disk': { withinMs: 10_000 },
  'cut-link': { withinMs: 5_000, isReady: true },
  'peer-isolation': { withinMs: 3_000, isReady: false },
  'etcd-loss': { withinMs: 6_000, isReady: false, isStale: true },
  // A node's first read waits for the 1.5 s timeout of its call to etcd.
  'etcd-outage': { withinMs: 0, isReady: true, answerMs: PROBE_TIMEOUT_MS + 1_500 },
};

const faultsOf = ({ member }: NodeProcess): string[] => [...member.faults(), ...member.hub.faults()];

/** Creates a topic with one partition led by each node. */
export async function createProbeTopic(world: World): Promise<TopicPartition[]> {
  await world.recovered();
  await world.clock.sleep(LINK_REPORT_MS);
  await world.until('no node reports an earlier fault', () =>
    [...world.node(1).process!.member.context.view.nodes.values()].every(({ value }) => !value.health),
  );
  const partitions = await new KafkaClient(world).createTopic(PROBE_TOPIC, 3, {}, world.volume ? 1 : 3);
  await world.recovered();
  await world.until('every node is ready', () =>
    world.nodes.every(({ process }) => faultsOf(process!).length === 0),
  );
  return partitions;
}

/** Writes to every partition through the node and reads the offsets back, as MQTT does. Returns what failed. */
export function probe(
  { clock }: World,
  node: SimulatedNode,
  timeoutMs = PROBE_TIMEOUT_MS,
): Promise<string | undefined> {
  const attempt = async ({ member: { hub } }: NodeProcess): Promise<string | undefined> => {
    const results = await Promise.all(
      hub.topics.get(PROBE_TOPIC)!.partitions.map((partition) =>
        hub.publish(partition, (writer) => {
          writer.startRecord(hub.clock.now(), PROBE_BYTES, 0, 1, 0);
          writer.endRecord(PROBE_BYTES, 0, PROBE_BYTES.length, null);
        }),
      ),
    );
    const refusal = results.find((result) => result.refused !== undefined);
    if (refusal !== undefined) return `cannot write: ${refusal.message}`;
    const [unread] = hub.cluster.multiNode!.isIsolated()
      ? []
      : await hub.cluster.multiNode!.dataPlane.refreshOffsets(PROBE_TOPIC);
    return unread && `cannot read ${unread.name}`;
  };
  const outcome = new Promise<string | undefined>((resolve) =>
    node.run((process) => attempt(process).then(resolve)),
  );
  return withDeadline(clock, timeoutMs, outcome).then((result) =>
    result === 'deadline' ? `gets no answer within ${timeoutMs} ms` : result,
  );
}

export const leaderEpochs = (world: World, partitions: readonly TopicPartition[]): number[] =>
  partitions.map((partition) => world.recordOf(partition).leaderEpoch);

/**
 * Strikes a random node of a healthy cluster, and checks for `holdMs` that every ready node can use every partition.
 * @param onRound starts other clients' requests
 */
export async function endure(world: World, kind: string, holdMs: number, onRound = (): void => {}) {
  const { clock, nodes, random } = world;
  const expected = EXPECTATIONS[kind]!;
  const partitions = await createProbeTopic(world);
  const struck = random.pick(nodes);
  const repeatFor = async (durationMs: number, round: () => Promise<unknown>): Promise<void> => {
    for (const endMs = clock.monotonic() + durationMs; clock.monotonic() < endMs;) {
      onRound();
      void round().catch(world.scheduler.fail);
      await clock.sleep(Math.min(PROBE_INTERVAL_MS, endMs - clock.monotonic()));
    }
  };
  world.trace(`LASTING FAULT ${kind} on node ${struck.id}`);
  const heal = FAULTS[kind]!(world, struck)!;
  await repeatFor(expected.withinMs, () => probe(world, random.pick(nodes)));
  const epochs = leaderEpochs(world, partitions);
  // A partition with replicas only on the two ends of a cut link cannot move, and takes one end out of service.
  const canStrand =
    kind === 'cut-link' &&
    !world.volume &&
    [...world.records.values()].some(({ replicas }) => replicas.length < 3);
  const stranded = canStrand ? nodes.find(({ process }) => faultsOf(process!).length > 0) : undefined;
  const checks: Promise<unknown>[] = [];
  const check = async (node: SimulatedNode): Promise<void> => {
    const { process, id } = node;
    const own: Partial<Expectation> = node === struck ? expected : { isReady: true };
    const { isReady: mustBeReady, isStale = false } = node === stranded ? { isReady: false } : own;
    const [fault] = faultsOf(process!);
    const ready = fault === undefined;
    assert.equal(
      ready,
      mustBeReady ?? ready,
      `during ${kind}, node ${id} is ${ready ? 'ready' : `not ready: ${fault}`}`,
    );
    const stale = process!.member.hub.cluster.multiNode?.hasStaleMetadata() === true;
    assert.equal(stale, isStale, `during ${kind}, node ${id} ${stale ? 'distrusts' : 'trusts'} its cache`);
    const problem = mustBeReady ? await probe(world, node, expected.answerMs) : undefined;
    assert.equal(problem, undefined, `during ${kind}, node ${id} is ready but ${problem}`);
  };
  await repeatFor(holdMs, () => {
    checks.push(Promise.all(nodes.map(check)));
    return checks.at(-1)!;
  });
  await Promise.all(checks);
  assert.deepEqual(leaderEpochs(world, partitions), epochs, `during ${kind}, leaders keep moving`);
  world.trace(`END ${kind} on node ${struck.id}`);
  heal();
}
