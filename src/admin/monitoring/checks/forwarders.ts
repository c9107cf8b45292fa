// Checks of bridges and sinks, and of the backlogs that retention holds for them.
import type { ForwarderName } from '../../../../protocols/port/index.ts';
import type { AdminTarget } from '../../http/target.ts';
import { describeLosses } from '../../mqtt/bridge-losses.ts';
import { formatMib } from '../disk-problems.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

/** A single takeover is normal when a bridge moves to another node. */
const REPEATED_TAKEOVERS = 3;

export async function* bridges({ target: { hub, messaging } }: CheckContext): AsyncGenerator<Problem> {
  const link = pageLink('mqtt', { tab: 'bridges' });
  for (const bridge of (await messaging?.bridges.list()) ?? []) {
    const { name, nodeId, state, error: reason, refusedFilters = [], held, retrying, takeovers = 0 } = bridge;
    if (hub.cluster.multiNode !== undefined && nodeId === undefined) continue;
    if (state !== 'connected' && reason !== undefined)
      yield error('bridge-down', `bridge "${name}" is down: ${reason}`, link);
    if (held !== undefined)
      yield error(
        'bridge-held',
        `bridge "${name}" holds its messages, because the remote broker accepts none: ${held.reason}`,
        link,
      );
    else if (state === 'connected' && retrying !== undefined)
      yield warning(
        'bridge-retrying',
        `bridge "${name}" is retrying a message that failed: ${retrying.reason}`,
        link,
      );
    if (takeovers >= REPEATED_TAKEOVERS)
      yield error(
        'bridge-taken-over',
        `bridge "${name}" shares its client ID with another client; give each its own client_id`,
        link,
      );
    for (const { filter } of refusedFilters)
      yield warning('bridge-filter-refused', `bridge "${name}" cannot subscribe to "${filter}"`, link);
    const losses = describeLosses(bridge.losses ?? {});
    const verb = losses.length === 1 && bridge.losses?.uncertain ? 'may not have' : 'has not';
    if (losses.length > 0)
      yield warning(
        'bridge-dropping',
        `bridge "${name}" ${verb} forwarded some messages: ${losses.join('; ')}. To clear this, run: polylog bridges dismiss ${name}`,
        link,
      );
  }
}

export async function* sinks({ target }: CheckContext): AsyncGenerator<Problem> {
  const link = pageLink('sinks');
  for (const sink of target.sinks?.list() ?? []) {
    const { name, state, error: reason, lag, givenUp, unmatchedTopics } = sink;
    if (state === 'retrying' || (state === 'waiting' && !(await target.sinks!.mayRunElsewhere(name))))
      yield error('sink-down', `sink "${name}" is not copying: ${reason}`, link);
    if (state === 'paused')
      yield warning(
        'sink-paused',
        `sink "${name}" is paused, with a lag of ${lag}. To continue, run: polylog sinks resume ${name}`,
        link,
      );
    if (unmatchedTopics.length > 0)
      yield warning(
        'sink-topic-missing',
        `sink "${name}" finds no topic for "${unmatchedTopics[0]}"${unmatchedTopics.length > 1 ? ` and ${unmatchedTopics.length - 1} more` : ''}. Check the spelling, or create the topic`,
        link,
      );
    if (sink.files?.warning)
      yield warning('sink-old-versions', `sink "${name}": ${sink.files.warning}`, link);
    const { lost, deadLetters } = sink.undismissed;
    // Only the node that runs the sink lists its losses.
    const { topicDeleted = 0, unknown = 0 } =
      state === 'waiting' ? {} : target.hub.losses.of({ kind: 'sink', name });
    const rejected = [
      deadLetters > 0 && `${deadLetters} dead-lettered`,
      givenUp > 0 && `${givenUp} rejected`,
    ].filter(Boolean);
    const counts = [
      rejected.length > 0 &&
        `${rejected.join(' and ')}, of which "polylog sinks redrive ${name}" sends the remembered ones again`,
      lost > topicDeleted && `up to ${lost - topicDeleted} lost to retention or a limit`,
      topicDeleted > 0 && `up to ${topicDeleted} in deleted topics`,
      unknown > 0 && 'an unknown number in a topic that was deleted while the sink was not running',
    ].filter(Boolean);
    if (counts.length > 0)
      yield warning(
        'sink-dropping',
        `sink "${name}" has not delivered some records: ${counts.join('; ')}. To clear this, run: polylog sinks dismiss ${name}`,
        link,
      );
  }
}

export async function* backlogs({ target }: CheckContext): AsyncGenerator<Problem> {
  for (const { kind, name, spared, sparedBytes } of (await target.backlogs?.list()) ?? []) {
    yield warning(
      'backlog-spared',
      `records past their retention are held for ${kind} "${name}": up to ${spared}, in ${formatMib(sparedBytes)}. The oldest are deleted when space is short`,
      forwarderLink(kind),
    );
  }
}

export function* givenUpBacklogs({ hub, backlogs }: AdminTarget): Generator<Problem> {
  for (const { kind, name } of backlogs?.forwarders ?? []) {
    const { space } = hub.losses.of({ kind, name });
    if (space === undefined) continue;
    const message = `records were deleted for space before ${kind} "${name}" had forwarded them: up to ${space}. To clear this, run: polylog ${kind}s dismiss ${name}`;
    yield warning('backlog-given-up', message, forwarderLink(kind));
  }
}

function forwarderLink(kind: ForwarderName['kind']): string {
  return kind === 'sink' ? pageLink('sinks') : pageLink('mqtt', { tab: 'bridges' });
}
