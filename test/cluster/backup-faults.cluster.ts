// Kills hubs, leaders and the backup target at random under load. Every listed point must restore to one instant.
// POLYLOG_BACKUP_FAULT_RUNS repeats each case with further seeds, from POLYLOG_BACKUP_FAULT_SEED on.
import { mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { seededRandom } from '../helpers/faulty-file-system.ts';
import { startHub } from '../helpers/hub.ts';
import { hubConfigText, OWN_PROGRAM, startArguments, temporaryDirectory } from '../helpers/hub-process.ts';
import { freePort } from '../helpers/ports.ts';
import { withVariants } from '../helpers/variants.ts';
import { until } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';
import { coordinatorOf } from './backups/coordinator.ts';
import { COMPLETE_TOPICS, checkInstant, readTopic } from './backups/instant.ts';
import { HUB_TOML, type Ports, Workload } from './backups/workload.ts';
import { BUCKET, startMinio } from './harness/minio.ts';
import { NO_FALSE_EVICTIONS, ProcessCluster } from './harness/process-cluster.ts';
import { Service } from './harness/service.ts';

const RUNS = Number(process.env['POLYLOG_BACKUP_FAULT_RUNS'] ?? 1);
const FIRST_SEED = Number(process.env['POLYLOG_BACKUP_FAULT_SEED'] ?? 1);
const WAIT_MS = 180_000;

/** Kills something, and returns the function that brings it back. */
type Fault = () => Promise<() => Promise<unknown>>;

async function directoryTarget(directory: string) {
  const path = join(directory, 'nas');
  mkdirSync(path);
  const kill: Fault = async () => {
    renameSync(path, `${path}-unmounted`);
    return async () => renameSync(`${path}-unmounted`, path);
  };
  return { url: `file://${path}`, settings: {}, kill };
}

async function s3Target(directory: string) {
  const { process, options } = await startMinio(directory);
  onTestFinished(() => process.stop());
  const kill: Fault = () => process.stop().then(() => async () => process.start());
  const settings = {
    endpoint: options.endpoint,
    access_key_id: options.accessKeyId,
    secret_access_key: options.secretAccessKey,
  };
  return { url: `s3://${BUCKET}/hub`, settings, kill };
}

async function singleNode(directory: string, toml: string) {
  const [kafka, mqtt, http] = [await freePort(), await freePort(), await freePort()];
  const config = join(directory, 'hub.toml');
  writeFileSync(config, hubConfigText(join(directory, 'data'), toml, undefined, { kafka, mqtt, http }));
  const hub = new Service(
    [process.execPath, ...startArguments(OWN_PROGRAM, config)],
    join(directory, 'hub.log'),
  );
  onTestFinished(() => hub.stop());
  const start = () => hub.start().logged(/"event":"ready"/);
  await start();
  const kill: Fault = () => hub.stop().then(() => start);
  return {
    nodes: [{ kafkaPort: kafka, mqttPort: mqtt, adminPort: http }],
    kills: [kill],
    stop: () => hub.stop(),
  };
}

const clusterOf =
  (isSharedVolume: boolean) => async (_directory: string, toml: string, random: () => number) => {
    const cluster = await ProcessCluster.start({
      etcdMembers: 1,
      cluster: { ...NO_FALSE_EVICTIONS, lease_ttl: '3s' },
      listeners: { mqtt: {} },
      toml,
      isSharedVolume,
    });
    onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
    const killing =
      (choose): Fault =>
      async () => {
        await (await choose()).stop();
        return () => cluster.recover();
      };
    const coordinator = () => coordinatorOf(cluster);
    const otherLeader = async () => {
      const spared = await coordinator();
      const { nodes } = await spared.status();
      const others = cluster.hubs.filter((hub) => hub !== spared);
      const leaders = others.filter((hub) =>
        nodes.some(({ nodeId, leaders }) => nodeId === hub.nodeId && leaders > 0),
      );
      const candidates = leaders.length > 0 ? leaders : others;
      return candidates[Math.floor(random() * candidates.length)];
    };
    const nodes: Ports[] = cluster.hubs.map((hub) => ({
      kafkaPort: hub.port('kafka'),
      mqttPort: hub.port('mqtt'),
      adminPort: hub.port('http'),
    }));
    const stop = () => Promise.all(cluster.hubs.map((hub) => hub.stop()));
    return { nodes, kills: [killing(coordinator), killing(otherLeader)], stop };
  };

/** Grows with the time that a hub needs to start, so that a busy machine has no more points to restore than a quiet one. */
async function intervalMsFor(directory: string): Promise<number> {
  const path = join(directory, 'probe');
  mkdirSync(path);
  const startAndStop = async () => (await startHub(path, HUB_TOML)).stop();
  await startAndStop(); // loads the modules
  const startedAtMs = performance.now();
  await startAndStop();
  return Math.round(Math.min(Math.max(10 * (performance.now() - startedAtMs), 1000), 8000));
}

const CASES = withVariants(
  [
    ['a single node', 'a directory', singleNode, directoryTarget],
    ['a replicated cluster', 'S3', clusterOf(false), s3Target],
  ],
  [
    ['a single node', 'S3', singleNode, s3Target],
    ['a shared-volume cluster', 'a directory', clusterOf(true), directoryTarget],
  ],
);
const SEEDS = Array.from({ length: RUNS }, (_, run) => FIRST_SEED + run);

test.for(SEEDS.flatMap((seed) => CASES.map((row) => [seed, ...row] as const)))(
  'seed %d: every point of %s in %s restores to one instant',
  { timeout: 900_000 },
  async ([seed, , , openHubs, openTarget]) => {
    const random = seededRandom(seed);
    const { path: directory, remove } = temporaryDirectory();
    onTestFinished(({ task }) => {
      if (task.result?.state === 'fail') process.stderr.write(`Backups are kept in ${directory}\n`);
      else remove();
    });
    const intervalMs = await intervalMsFor(directory);
    const target = await openTarget(directory);
    writeFileSync(join(directory, 'key'), `${'5a'.repeat(32)}\n`, { mode: 0o600 });
    const settings = Object.entries({
      url: target.url,
      interval: `${intervalMs}ms`,
      key_file: join(directory, 'key'),
      ...target.settings,
    });
    const backupToml = `[backup]\n${settings.map(([key, value]) => `${key} = "${value}"\n`).join('')}`;
    const environment = Object.fromEntries(
      settings.map(([key, value]) => [`POLYLOG_BACKUP_${key.toUpperCase()}`, value]),
    );
    const polylog = async (command: string) => {
      const { exitCode, out, err } = await captureCommand(command, '', {
        environment,
        workingDirectory: directory,
      });
      expect(exitCode, `${command}: ${err}`).toBe(0);
      return out;
    };
    const listPoints = async () =>
      JSON.parse(await polylog(`backups list ${target.url} --output json`)).items;
    /** Resolves to the time of the newest point. */
    const untilNewPoint = (sinceMs = Date.now()) =>
      until(
        'there is a new point',
        async () => {
          const timeMs = Math.max(...(await listPoints()).map(({ createdAt }) => Date.parse(createdAt)));
          expect(timeMs).toBeGreaterThan(sinceMs);
          return timeMs;
        },
        WAIT_MS,
      );

    const { nodes, kills, stop } = await openHubs(directory, HUB_TOML + backupToml, random);
    const workload = new Workload(nodes);
    await workload.start();
    const startedAtMs = Date.now();
    let pointAtMs = await untilNewPoint();
    const faults = [...kills, target.kill];
    for (const remaining = [...faults]; remaining.length > 0;) {
      const [kill] = remaining.splice(Math.floor(random() * remaining.length), 1);
      // The next point begins one interval after the last. Two of three faults aim at its capture and upload.
      const phase = random() < 2 / 3 ? 1 + random() / 10 : random();
      await sleep(Math.max(0, pointAtMs + phase * intervalMs - Date.now()));
      const recover = await kill!();
      await sleep(1.2 * intervalMs * random());
      await recover();
      pointAtMs = await untilNewPoint();
    }
    await until(
      'compaction and retention have removed records',
      async () => {
        for (const topic of ['compacted', 'expiring'])
          expect([...(await readTopic(nodes[0]!, topic)).values()], topic).not.toContain(0);
      },
      WAIT_MS,
    );
    await untilNewPoint();
    await workload.stop();
    const original = new Map();
    for (const topic of COMPLETE_TOPICS) {
      // A transaction's records become visible after its commit is acknowledged.
      await until(`${topic} has every step`, async () => {
        original.set(topic, await readTopic(nodes[0]!, topic));
        expect(original.get(topic).size).toBeGreaterThanOrEqual(topic === 'relay' ? 1 : workload.steps);
      });
    }
    // A running hub could prune a point between its listing and its restore.
    await stop();

    await polylog(`backups verify ${target.url}`);
    const results = [];
    for (const { id, createdAt } of await listPoints()) {
      const restored = join(directory, 'restored');
      mkdirSync(restored);
      const report = await polylog(
        `restore ${target.url} restored/data --from ${id} --skip-offsets 0 --output json`,
      );
      // A cluster's first points can precede the start of its node 1.
      const hub = await startHub(restored, HUB_TOML, {}, [`server.node_id=${JSON.parse(report).nodeId}`]);
      try {
        // Earlier points lack some of the load's topics, its session or its queue.
        if (Date.parse(createdAt) <= startedAtMs) expect(hub.broker.ready()).toEqual([]);
        else {
          const result = await checkInstant(hub, original);
          const acknowledged = workload.acknowledgedAtMs.filter((atMs) => atMs < Date.parse(createdAt));
          expect(result.writes, `point ${id}`).toBeGreaterThanOrEqual(acknowledged.length);
          results.push(result);
        }
      } finally {
        await hub.stop();
      }
      rmSync(restored, { recursive: true });
    }
    expect(results.length).toBeGreaterThan(faults.length);
    expect(results.at(-1)).toMatchObject({ hadExpired: true, hadFinishedJobs: true });
  },
);
