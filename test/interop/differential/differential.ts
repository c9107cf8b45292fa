// Sends the same requests to Apache Kafka and to the hub, and compares the responses. Unlisted differences and unused
// exceptions both fail.

import type { InteropCase } from '../case.ts';
import { withDedicatedHub } from '../dedicated-hub.ts';
import { NO_RETENTION_CHECKS, startKafkaBroker } from '../kafka-broker.ts';
import { adminPrograms } from './admin-programs.ts';
import { type Difference, differences, Normalizer } from './comparison.ts';
import { EXCEPTIONS, type Exception } from './exceptions.ts';
import { groupPrograms } from './group-programs.ts';
import { type Program, runProgram } from './program.ts';
import { sharePrograms } from './share-programs.ts';
import { transactionPrograms } from './transaction-programs.ts';

/** Makes Kafka load its state topics quickly and compute assignments immediately. */
const KAFKA_SETTINGS = {
  ...NO_RETENTION_CHECKS,
  'offsets.topic.num.partitions': 1,
  'transaction.state.log.num.partitions': 1,
  'group.initial.rebalance.delay.ms': 0,
  'group.consumer.assignment.interval.ms': 0,
  'group.share.assignment.interval.ms': 0,
  'share.coordinator.state.topic.num.partitions': 1,
};
const HUB_SETTINGS = '[kafka]\ngroup_initial_rebalance_delay = "0s"\n';

export const differential: readonly InteropCase[] = [
  {
    name: 'responses to valid and invalid group, share, admin and transaction requests match Apache Kafka field by field',
    needs: ['kafka-broker'],
    timeoutMs: 300_000,
    run: () => compareAll([...groupPrograms, ...adminPrograms, ...transactionPrograms, ...sharePrograms]),
  },
];

async function compareAll(programs: readonly Program[]): Promise<string> {
  const kafka = await startKafkaBroker(KAFKA_SETTINGS);
  try {
    return await withDedicatedHub(HUB_SETTINGS, async (hub) => {
      let requestCount = 0;
      const found: Difference[] = [];
      for (const program of programs) {
        const compared = await compare(program, kafka.port, hub.kafkaPort);
        requestCount += compared.requestCount;
        found.push(...compared.differences);
      }
      return checkDifferences(programs.length, requestCount, found);
    });
  } finally {
    await kafka.stop();
  }
}

async function compare(program: Program, kafkaPort: number, hubPort: number) {
  const [kafka, hub] = await Promise.all([runProgram(program, kafkaPort), runProgram(program, hubPort)]);
  const [kafkaNormalizer, hubNormalizer] = [new Normalizer(), new Normalizer()];
  const found = kafka.flatMap(({ label, response }, index) =>
    differences(label, kafkaNormalizer.normalize(response), hubNormalizer.normalize(hub[index]?.response)),
  );
  return { requestCount: kafka.length, differences: found };
}

/** Throws unless every difference has an exception and every exception is used. */
function checkDifferences(programCount: number, requestCount: number, found: readonly Difference[]): string {
  const allows = ({ request, path }: Exception, difference: Difference): boolean =>
    request.test(difference.label) && path.test(difference.path);
  const unlisted = found.filter(
    (difference) => !EXCEPTIONS.some((exception) => allows(exception, difference)),
  );
  const unused = EXCEPTIONS.filter((exception) => !found.some((difference) => allows(exception, difference)));
  const problems = [
    ...unlisted.map(
      ({ label, path, kafka, hub }) =>
        `${label}: ${path}: Kafka ${JSON.stringify(kafka)}, the hub ${JSON.stringify(hub)}`,
    ),
    ...unused.map(({ reason }) => `unused exception: ${reason}`),
  ];
  if (problems.length > 0) throw new Error(`${requestCount} requests compared\n${problems.join('\n')}`);
  return (
    `${requestCount} responses in ${programCount} programs compared; ` +
    `${found.length} fields differ, covered by ${EXCEPTIONS.length} exceptions`
  );
}
