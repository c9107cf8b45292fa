// Checks of consumer groups, queues and transactions.
import { ageMs } from '../../../../storage/base/wall-time.ts';
import { groupLags } from '../lag.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

const LONG_TRANSACTION_MS = 60_000;
/** A consumer that assigns its own partitions is no member of its group, but it commits. */
export const IDLE_GROUP_MS = 15_000;

export function* idleGroups({ target, principal }: CheckContext): Generator<Problem> {
  const { access, clock } = target.hub;
  const isVisible = ({ topic }: { topic: string }) => access.allows(principal, 'describe', 'topic', topic);
  const cutoffMs = clock.now() - IDLE_GROUP_MS;
  const idle = [...groupLags(target, isVisible)].filter(
    ({ group, lag, uncommittedRecords, committedAtMs }) =>
      group.members.length === 0 &&
      lag + uncommittedRecords > 0 &&
      committedAtMs <= cutoffMs &&
      access.allows(principal, 'describe', 'group', group.groupId),
  );
  for (const { group, lag, uncommittedRecords } of idle.sort((a, b) => b.lag - a.lag)) {
    const unknown =
      uncommittedRecords > 0
        ? `, plus up to ${uncommittedRecords} records in partitions without a commit`
        : '';
    const message = `group "${group.groupId}" has no members and a lag of ${lag}${unknown}`;
    yield warning('group-idle', message, pageLink('consumers', { protocol: 'kafka', id: group.groupId }));
  }
}

export async function* queues({ target: { hub }, principal }: CheckContext): AsyncGenerator<Problem> {
  const listed = await hub.queues.list('node');
  for (const { name, problem, givenUp, lost = 0, deadLetters = 0 } of 'error' in listed
    ? []
    : listed.queues) {
    if (!hub.access.allows(principal, 'describe', 'group', name)) continue;
    const link = pageLink('queues', { queue: name });
    if (problem !== null) yield error('queue-failing', `queue ${name}: ${problem}`, link);
    if (givenUp > 0)
      yield warning(
        'queue-records-given-up',
        `queue ${name}: given-up records that can be sent back: ${givenUp}`,
        link,
      );
    if (deadLetters > 0)
      yield warning(
        'queue-dead-letters',
        `queue ${name}: dead letters of failed jobs: ${deadLetters}. Run "polylog queues redrive ${name}", or "polylog queues dismiss ${name} --dead-letters"`,
        link,
      );
    if (lost > 0)
      yield warning(
        'queue-records-lost',
        `queue ${name}: unfinished records lost to retention or a limit: up to ${lost}. To clear this, run: polylog queues dismiss ${name}`,
        link,
      );
  }
}

export function* stalledTransactions({ target }: CheckContext): Generator<Problem> {
  const { length } = target.transactions
    .list()
    .filter(
      ({ state, startedAtMs }) =>
        state === 'ongoing' && ageMs(target.hub.clock, startedAtMs) > LONG_TRANSACTION_MS,
    );
  if (length === 0) return;
  const message = `transactions open for more than a minute: ${length}`;
  yield warning('transactions-stalled', message, pageLink('consumers', { tab: 'transactions' }));
}
