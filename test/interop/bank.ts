// Exactly-once bank transfers. Eight workers turn each request into a debit and a credit leg, in one transaction with
// the request's offset, while workers and the hub are killed at random. A read_committed consumer and an MQTT
// subscriber must never see a partial or duplicate transfer, so the total balance stays constant.

import { equal, ok } from 'node:assert/strict';
import { connectAsync } from 'mqtt';
import { Child } from '../helpers/child.ts';
import { RawKafka } from '../helpers/raw-kafka.ts';
import { REPEAT_HINT, RUN_SEED } from '../helpers/run-seed.ts';
import { until } from '../helpers/wait.ts';
import { SeededRandom } from '../simulation/random.ts';
import { freshTopic, type InteropCase } from './case.ts';
import { readValues } from './committed-view.ts';
import { type DedicatedHub, withDedicatedHub } from './dedicated-hub.ts';
import { goProgram } from './go-clients.ts';
import { kafkaTool } from './kafka-tools.ts';
import { Ledger } from './ledger.ts';

const TOPICS = 'org.apache.kafka.tools.TopicCommand';

const SECONDS = Number(process.env['POLYLOG_BANK_SECONDS'] ?? 180);
const WORKERS = 8;
const PARTITIONS = 3;

/** Polls `condition`, because external programs emit no event to wait for. */
/** A worker process that is restarted whenever it exits. */
class Worker {
  #child: Child;
  #stopped = false;
  starts = 1;
  readonly #spawn: () => Child;
  /** The stderr of processes that exited without being killed. */
  readonly exitMessages: string[] = [];

  constructor(spawn: () => Child) {
    this.#spawn = spawn;
    this.#child = spawn();
    this.#watch();
  }

  kill(): void {
    this.#child.kill('SIGKILL');
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.kill();
    await this.#child.finished;
  }

  #watch(): void {
    this.#child.finished.then(({ code, stderr }) => {
      if (this.#stopped) return;
      if (code !== null) this.exitMessages.push(`${stderr}`.trim());
      this.starts += 1;
      this.#child = this.#spawn();
      this.#watch();
    });
  }
}

/** Subscribes at QoS 1 with a persistent session. */
async function subscribe(hub: DedicatedHub, topic: string, ledger: Ledger): Promise<() => Promise<void>> {
  const client = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, {
    protocolVersion: 5,
    clientId: `reader-of-${topic}`,
    clean: false,
    properties: { sessionExpiryInterval: 3_600 },
    reconnectPeriod: 200,
  });
  client.on('error', () => undefined);
  client.on('message', (_topic, payload) => ledger.apply(`${payload}`, true));
  await client.subscribeAsync(topic, { qos: 1 });
  return () => client.endAsync();
}

async function lagOf(hub: DedicatedHub, name: string): Promise<number> {
  const url = `http://127.0.0.1:${hub.adminPort}/api/v1/groups/${name}/offsets`;
  const response = (await (await fetch(url)).json()) as { partitions?: { lag: number }[] };
  const lags = response.partitions ?? [];
  return lags.length < PARTITIONS ? Number.POSITIVE_INFINITY : lags.reduce((sum, { lag }) => sum + lag, 0);
}

async function bank(hub: DedicatedHub): Promise<string> {
  const name = freshTopic('bank');
  for (const topic of [`${name}-requests`, `${name}-ledger`]) {
    const topicArgs = ['--bootstrap-server', `127.0.0.1:${hub.kafkaPort}`, '--topic', topic];
    await kafkaTool(TOPICS, [...topicArgs, '--create', '--partitions', `${PARTITIONS}`]);
  }
  const seeds = new SeededRandom(RUN_SEED + 1);
  const program = (mode: string, ...args: string[]): Child =>
    new Child(goProgram('bank'), [mode, `${hub.kafkaPort}`, name, ...args], {
      timeoutMs: 900_000,
      environment: { BANK_SEED: `${seeds.below(2 ** 31)}` },
    });
  const [read, delivered] = [new Ledger(), new Ledger()];
  const unsubscribe = await subscribe(hub, `${name}-ledger`, delivered);
  const reader = program('reader');
  const workers = Array.from(
    { length: WORKERS },
    (_none, index) => new Worker(() => program('worker', `${index}`)),
  );
  const requests = program('requests', `${SECONDS}`);
  const kills = await killRandomly(hub, workers, requests);
  const { code, stdout } = await requests.finished;
  equal(code, 0, requests.output);
  const requested = Number(/^requested: (\d+)$/m.exec(`${stdout}`)?.[1]);
  await until('every request is done', async () => ok((await lagOf(hub, name)) === 0), 120_000);
  await until('the subscriber has all transfers', () => ok(delivered.transfers === requested), 120_000);
  await until('the consumer has all transfers', () => ok(legsOf(reader).length >= 2 * requested), 60_000);
  for (const worker of workers) await worker.stop();
  reader.kill('SIGTERM');
  await reader.finished;
  await unsubscribe();
  for (const leg of legsOf(reader)) read.apply(leg, false);
  read.check('the read_committed consumer', requested);
  delivered.check('the MQTT subscriber', requested);
  await checkFromTheStart(hub, `${name}-ledger`, requested);
  const restarts = workers.reduce((sum, { starts }) => sum + starts - 1, 0);
  const { aborted } = await countAborted(hub, `${name}-ledger`, requested);
  return `${requested} transfers in ${SECONDS} s, ${aborted} legs aborted, ${kills.hub} kills of the hub and ${kills.workers} of workers, ${restarts} restarts of workers; MQTT redelivered ${delivered.redeliveries} legs`;
}

const legsOf = (reader: Child): string[] =>
  reader.output
    .split('\n')
    .slice(0, -1)
    .filter((line) => line.startsWith('leg: '))
    .map((line) => line.slice('leg: '.length));

/** Kills a worker every two seconds or so, and the hub every fifteen, until the requests end. */
async function killRandomly(
  hub: DedicatedHub,
  workers: readonly Worker[],
  requests: Child,
): Promise<{ hub: number; workers: number }> {
  const random = new SeededRandom(RUN_SEED);
  const kills = { hub: 0, workers: 0 };
  let hubInMs = 10_000;
  while (!requests.ended) {
    const pauseMs = 500 + random.next() * 3_000;
    hubInMs -= pauseMs;
    // Randomise the time of each kill.
    await Promise.race([requests.finished, new Promise((resolve) => setTimeout(resolve, pauseMs))]);
    if (hubInMs < 0) {
      await hub.killAndStart();
      kills.hub += 1;
      hubInMs = 10_000 + random.next() * 10_000;
    } else {
      random.pick(workers).kill();
      kills.workers += 1;
    }
  }
  return kills;
}

/** Rereads the whole ledger with the Java client. */
async function checkFromTheStart(hub: DedicatedHub, topic: string, requested: number): Promise<void> {
  const ledger = new Ledger();
  for (const leg of await readValues(hub.kafkaPort, topic, 'read_committed')) ledger.apply(leg, false);
  ledger.check('the Java read_committed consumer', requested);
}

async function countAborted(
  hub: DedicatedHub,
  topic: string,
  requested: number,
): Promise<{ aborted: number }> {
  const raw = await RawKafka.connect(hub.kafkaPort);
  let records = 0;
  for (let partition = 0; partition < PARTITIONS; partition++)
    for (let next = 0, end = 1; next < end;) {
      const response = await raw.fetch(topic, partition, next);
      records += response.records.length;
      end = response.highWatermark;
      // Trailing transaction markers yield no records.
      next = response.records.length === 0 ? end : (response.records.at(-1)?.offset ?? end) + 1;
    }
  raw.close();
  return { aborted: records - 2 * requested };
}

export const bankTransfer: InteropCase = {
  name: `bank transfers: the total balance is constant for read_committed and MQTT consumers while ${WORKERS} workers and the hub are killed for ${SECONDS} s`,
  needs: ['go', 'kafka-tools', 'java-clients'],
  timeoutMs: (SECONDS + 400) * 1_000,
  run: () =>
    withDedicatedHub('[kafka]\ngroup_initial_rebalance_delay = "0s"\n', bank).catch((error: Error) => {
      throw new Error(`${REPEAT_HINT}: ${error.stack}`);
    }),
};
