// Finds the problems that the dashboard's Overview and `polylog status` list. Each check reads this node's state.
import type { AdminTarget } from '../http/target.ts';
import {
  deniedRequests,
  endingPasswords,
  failedLogins,
  loginService,
  throttledWriters,
} from './checks/access.ts';
import { backup } from './checks/backup.ts';
import { etcd, nodesAndPartitions } from './checks/cluster.ts';
import {
  expiredCommands,
  ignoredReceiptRequests,
  missedCommands,
  oversizedCommands,
  wrongAddresses,
} from './checks/commands.ts';
import { idleGroups, queues, stalledTransactions } from './checks/consumers.ts';
import { stalledErasures, unconfirmedAssignments, withheldReadings } from './checks/customers.ts';
import {
  clientEvents,
  deviceClocks,
  droppedMessages,
  lastValues,
  lostPublishes,
  overtakenSessions,
  reservedDeviceNames,
  stalledClients,
} from './checks/devices.ts';
import { backlogs, bridges, givenUpBacklogs, sinks } from './checks/forwarders.ts';
import { closedPorts, failedHandshakes, keysAndCertificates, oldKafkaRequests } from './checks/listeners.ts';
import { overload, readiness, refusedReload, systemClock } from './checks/node.ts';
import type { CheckContext, Problem } from './checks/problem.ts';
import {
  delayedMessages,
  invalidHeaders,
  invalidValues,
  schemaRegistry,
  unmatchedKeys,
} from './checks/records.ts';
import { silentDevices, suspendedSilenceCheck } from './checks/silence.ts';
import {
  compactions,
  diskSpace,
  lostRecords,
  segmentMerges,
  storage,
  unreadableRecords,
  volumes,
} from './checks/storage.ts';

/** Further problems of a check are only counted. */
const PROBLEMS_PER_CHECK_MAX = 10;

type Check = (context: CheckContext) => Iterable<Problem> | AsyncIterable<Problem>;

const NODE_CHECKS: readonly Check[] = [
  readiness,
  etcd,
  refusedReload,
  keysAndCertificates,
  closedPorts,
  failedHandshakes,
  oldKafkaRequests,
  diskSpace,
  throttledWriters,
  lostPublishes,
  storage,
  unreadableRecords,
  lostRecords,
  compactions,
  segmentMerges,
  volumes,
  overload,
  systemClock,
  deviceClocks,
  reservedDeviceNames,
  stalledClients,
  backup,
  bridges,
  sinks,
  backlogs,
  stalledErasures,
  withheldReadings,
  delayedMessages,
  queues,
  schemaRegistry,
  invalidValues,
  unmatchedKeys,
  wrongAddresses,
  invalidHeaders,
  ignoredReceiptRequests,
  idleGroups,
  failedLogins,
  endingPasswords,
  unconfirmedAssignments,
  deniedRequests,
  loginService,
  droppedMessages,
  overtakenSessions,
  missedCommands,
  oversizedCommands,
  expiredCommands,
  clientEvents,
  lastValues,
  suspendedSilenceCheck,
  stalledTransactions,
];

export async function nodeProblems(context: CheckContext): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const check of NODE_CHECKS) {
    const found = await Array.fromAsync(check(context));
    problems.push(...found.slice(0, PROBLEMS_PER_CHECK_MAX));
    const next = found[PROBLEMS_PER_CHECK_MAX];
    if (next === undefined) continue;
    const message = `more problems of the kind ${next.kind}: ${found.length - PROBLEMS_PER_CHECK_MAX}`;
    problems.push({ ...next, message, link: next.link.replace(/\?.*/, '') });
  }
  return problems;
}

/** Every node finds the same problems here. */
export async function* clusterProblems(target: AdminTarget): AsyncGenerator<Problem> {
  yield* givenUpBacklogs(target);
  yield* nodesAndPartitions(target);
  yield* silentDevices(target);
}

export function errorsFirst(problems: readonly Problem[]): Problem[] {
  return problems.toSorted((a, b) => Number(b.severity === 'error') - Number(a.severity === 'error'));
}
