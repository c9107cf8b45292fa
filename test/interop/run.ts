// `npm run test:interop` tests the built hub with third-party clients and tools. Skipped cases are listed with a
// reason. The last line is `N passed, N failed`; the run fails if no case could run.

import '../overwrite-buffers.ts';
import { Child, describeRunning, killChildrenExcept, runningChildren } from '../helpers/child.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { avroCompatibility } from './avro-compatibility.ts';
import { bankTransfer } from './bank.ts';
import { bridgeLimits } from './bridge-limits.ts';
import { bridges } from './bridges.ts';
import type { InteropCase } from './case.ts';
import { connectCases } from './connect.ts';
import { connectSource } from './connect-source.ts';
import { authorization } from './differential/authorization.ts';
import { differential } from './differential/differential.ts';
import { erasureCase } from './erasure.ts';
import { goClients } from './go-clients.ts';
import { groupCases } from './groups.ts';
import { imageCases } from './image.ts';
import { secureInit } from './init.ts';
import { javaClients } from './java-clients.ts';
import { jestCases } from './jest.ts';
import { kafkaImport, oldKafkaImport } from './kafka-import.ts';
import { kafkaSecurity } from './kafka-security.ts';
import { kafkaToMqtt } from './kafka-to-mqtt.ts';
import { kafkaWriterCase } from './kafka-writer.ts';
import { logDirs } from './log-dirs.ts';
import { logFiles } from './log-files.ts';
import { lostTailCase } from './lost-tail.ts';
import { manualCases } from './manual.ts';
import { mqttClients } from './mqtt-clients.ts';
import { mqttDelivery } from './mqtt-differential/delivery.ts';
import { fleetPatterns } from './mqtt-differential/fleet-patterns.ts';
import { mqttDifferential } from './mqtt-differential/mqtt-differential.ts';
import { mqttSecurity } from './mqtt-security.ts';
import { mqttSequences } from './mqtt-sequences/mqtt-sequences.ts';
import { mqttToKafka } from './mqtt-to-kafka.ts';
import { nginxWebSocket } from './nginx.ts';
import { offsets } from './offsets.ts';
import { packageCases } from './package.ts';
import { parquetFaults } from './parquet-faults.ts';
import { parquetReaders } from './parquet-sink.ts';
import { passingFaultCases } from './passing-faults.ts';
import { postgresConnectionCases } from './postgres-connections.ts';
import { postgresSinkCases } from './postgres-sink.ts';
import { postgresWriterCases } from './postgres-writer.ts';
import { missingPrograms } from './programs.ts';
import { promtoolQueries, vmalertRules } from './prometheus.ts';
import { prometheusComparison } from './prometheus-comparison.ts';
import { pythonClients } from './python-clients.ts';
import { readmeTryIt } from './readme.ts';
import { restarts } from './restarts.ts';
import { restoreCases } from './restore.ts';
import { reusedSequenceCase } from './reused-sequence.ts';
import { serializerCases } from './serializers.ts';
import { shareGroupCases } from './share-groups.ts';
import { sinkFaults } from './sink-faults.ts';
import { streamsCases, streamsExactlyOnce } from './streams.ts';
import { supervisionCases } from './supervision.ts';
import { topicTools } from './topic-tools.ts';
import { transactionCases } from './transactions.ts';
import { validatedJson } from './validation.ts';

/** The README case runs first because it needs an empty hub. */
const cases: readonly InteropCase[] = [
  readmeTryIt,
  ...manualCases,
  ...kafkaToMqtt,
  ...mqttToKafka,
  ...mqttClients,
  ...mqttSecurity,
  mqttSequences,
  ...mqttDifferential,
  ...mqttDelivery,
  ...fleetPatterns,
  ...offsets,
  ...groupCases,
  ...topicTools,
  logDirs,
  ...logFiles,
  ...packageCases,
  ...jestCases,
  ...imageCases,
  secureInit,
  ...supervisionCases,
  ...pythonClients,
  ...serializerCases,
  validatedJson,
  promtoolQueries,
  vmalertRules,
  prometheusComparison,
  ...goClients,
  ...javaClients,
  avroCompatibility,
  ...kafkaSecurity,
  ...shareGroupCases,
  ...streamsCases,
  ...connectCases,
  ...transactionCases,
  reusedSequenceCase,
  lostTailCase,
  ...restoreCases,
  erasureCase,
  kafkaImport,
  oldKafkaImport,
  ...restarts,
  ...bridges,
  ...bridgeLimits,
  ...postgresWriterCases,
  ...postgresConnectionCases,
  ...postgresSinkCases,
  kafkaWriterCase,
  sinkFaults,
  parquetReaders,
  parquetFaults,
  ...passingFaultCases,
  nginxWebSocket,
  streamsExactlyOnce,
  connectSource,
  ...differential,
  authorization,
  bankTransfer,
];

/** These compare timeouts and rates with another broker's, so nothing runs beside them. */
const ALONE = new Set([readmeTryIt, ...mqttDifferential, ...mqttDelivery, ...fleetPatterns, ...bridgeLimits]);
/** These mostly wait, so a second process runs them beside the rest. It has its own hub and its own children. */
const BESIDE = new Set([
  ...manualCases,
  ...packageCases,
  ...jestCases,
  ...imageCases,
  ...supervisionCases,
  ...bridges,
  ...postgresWriterCases,
  ...postgresConnectionCases,
  ...postgresSinkCases,
  kafkaWriterCase,
  sinkFaults,
  parquetReaders,
  parquetFaults,
  ...passingFaultCases,
  bankTransfer,
]);
/** The README's example, one case for each outside client, and the packed install. */
const SAMPLE = new Set([
  readmeTryIt,
  kafkaToMqtt.find(({ needs }) => needs.includes('kafka-tools')),
  mqttToKafka.findLast(({ needs }) => needs.includes('kcat')),
  ...lastOfEachClient(mqttClients),
  ...lastOfEachClient(pythonClients.toReversed()),
  ...goClients,
  javaClients[0],
  packageCases[0],
]);
if (SAMPLE.has(undefined)) throw new Error('A case of the sample no longer exists. Choose another.');
const SECOND_PROCESS = '--second-process';

const CASE_MS = 60_000;
const SUITE_MS = 3_600_000;

/** `npm run test:interop -- TEXT...` runs the cases whose name contains a TEXT, and `-- --sample` runs the sample. */
const only = process.argv[2] ?? '';
const texts = [only, ...process.argv.slice(3)].map((text) => text.toLowerCase());
const selected = cases.filter((testCase) =>
  only === '--sample'
    ? SAMPLE.has(testCase)
    : texts.some((text) => testCase.name.toLowerCase().includes(text)),
);

const directory = temporaryDirectory();
const missing = await missingPrograms(new Set(selected.flatMap(({ needs }) => needs)));
const hub = await startHubProcess(directory.path, '[kafka]\ngroup_initial_rebalance_delay = "0s"\n');
const notRun: string[] = [];
/** Repeated at the end, because a failure's full output can push its own name out of a CI log. */
const failures: string[] = [];
let passed = 0;
let failed = 0;

if (process.argv[3] === SECOND_PROCESS) await runCases(selected.filter((testCase) => BESIDE.has(testCase)));
else if (only !== '') await runCases(selected);
else {
  await runCases(cases.filter((testCase) => ALONE.has(testCase)));
  const args = [...process.execArgv, import.meta.filename, only, SECOND_PROCESS];
  const second = new Child(process.execPath, args, { timeoutMs: SUITE_MS });
  await runCases(cases.filter((testCase) => !ALONE.has(testCase) && !BESIDE.has(testCase)));
  await addResultsOf(second);
}

const { code } = await hub.stop();
if (code !== 0) {
  failed += 1;
  process.stdout.write(`FAILED: the hub did not stop cleanly: exit ${code}\n`);
}
directory.remove();
if (passed + failed === 0) {
  failed += 1;
  process.stdout.write('FAILED: nothing could run\n');
}
for (const line of [...notRun, ...failures]) process.stdout.write(`${line}\n`);
process.stdout.write(`${passed} passed, ${failed} failed\n`);
// A failed case may still hold sockets open.
process.exit(failed === 0 ? 0 : 1);

/** A case's name starts with its client, which an MQTT version may follow. */
function lastOfEachClient(testCases: readonly InteropCase[]): Iterable<InteropCase> {
  return new Map(
    testCases.map((testCase) => [testCase.name.replace(/( [\d.]+)?:.*/, ''), testCase]),
  ).values();
}

async function runCases(testCases: readonly InteropCase[]): Promise<void> {
  for (const testCase of testCases) {
    const lacking = testCase.needs.find((program) => missing.has(program));
    if (lacking !== undefined) {
      notRun.push(`not run: ${testCase.name} — ${missing.get(lacking)}`);
      continue;
    }
    const startMs = performance.now();
    const { problem, summary } = await outcomeOf(testCase);
    const took = `${((performance.now() - startMs) / 1_000).toFixed(1)} s`;
    if (problem === undefined) passed += 1;
    else {
      failed += 1;
      failures.push(`FAILED: ${testCase.name}: ${firstLineOf(problem)}`);
    }
    process.stdout.write(
      problem === undefined
        ? `ok: ${testCase.name} (${took})\n${summary}`
        : `FAILED: ${testCase.name}\n${problem}\n`,
    );
  }
}

async function addResultsOf(second: Child): Promise<void> {
  const { code } = await second.finished;
  const totals = /^(\d+) passed, (\d+) failed\n/m;
  const [, secondPassed = 0, secondFailed = 0] = totals.exec(second.output) ?? [];
  process.stdout.write(second.output.replace(totals, ''));
  passed += Number(secondPassed);
  failed += Math.max(Number(secondFailed), code === 0 ? 0 : 1);
  if (code !== 0) failures.push(`FAILED: the second process exited with ${code}; its output is above`);
}

/** Keeps the end of a long line, which may start with a whole command. */
function firstLineOf(problem: string): string {
  return problem.split('\n', 1)[0]!.slice(-200);
}

/** Runs a case. `problem` is set if it failed. */
async function outcomeOf(testCase: InteropCase): Promise<{ problem?: string; summary: string }> {
  const timeoutMs = testCase.timeoutMs ?? CASE_MS;
  const before = runningChildren();
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_resolve, reject) => {
    timer = setTimeout(() => {
      reject(new Error(`timed out after ${timeoutMs / 1_000} s; still running:\n${describeRunning()}`));
    }, timeoutMs);
  });
  try {
    const summary = await Promise.race([testCase.run(hub), timeout]);
    return { summary: typeof summary === 'string' ? `    ${summary}\n` : '' };
  } catch (error) {
    const problem = error instanceof Error ? (error.stack ?? error.message) : String(error);
    await killChildrenExcept(before);
    return { problem, summary: '' };
  } finally {
    clearTimeout(timer);
  }
}
