// Checks of the node itself: readiness, configuration, memory and clock.
import { formatSource } from '../../../config/sources.ts';
import { clockProblem } from '../../node/clock.ts';
import { fleetMemoryProblem } from '../fleet-memory-problem.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export function* readiness({ target }: CheckContext): Generator<Problem> {
  for (const reason of target.ready()) yield error('not-ready', reason, pageLink('cluster'));
}

/** Omits the errors, which can quote settings that only an admin may see. */
export function* refusedReload({ configuration }: CheckContext): Generator<Problem> {
  const issue = configuration?.lastReload?.issues?.[0];
  if (issue === undefined) return;
  const message = `the last reload was refused (${formatSource(issue.source)}), and a restart may fail. Run "polylog reload" to see the errors`;
  yield error('reload-refused', message, pageLink('overview'));
}

export function* overload({ target }: CheckContext): Generator<Problem> {
  const link = pageLink('overview');
  const { isShort, isTight, describeUse } = target.hub.memory.pressure;
  const advice = () =>
    `${describeUse ? `${describeUse()}. ` : ''}Add memory and raise server.memory_limit if it is set, or reduce the load`;
  if (isShort) {
    const message = `the hub is near its memory limit and refuses new work. ${advice()}`;
    yield error('memory-short', message, link);
  } else if (isTight) {
    const message = `the hub is near its memory limit, so backlogs and history are read more slowly. ${advice()}`;
    yield warning('memory-tight', message, link);
  }
  const fleetMemory = fleetMemoryProblem(target);
  if (fleetMemory !== undefined) yield warning('fleet-needs-memory', fleetMemory, link);
  const waitingCount = target.messaging?.waitingPublishCount() ?? 0;
  if (waitingCount > 0) {
    const message = `MQTT publishes are waiting to be stored: ${waitingCount}. The log event mqtt-publish-waiting has the cause`;
    yield warning('publishes-waiting', message, link);
  }
  for (const { name, refusals } of target.listeners()) {
    if (refusals === undefined) continue;
    const message = `listener "${name}" has refused connections: ${refusals.count}, the last because ${refusals.lastReason}`;
    yield warning('connections-refused', message, link);
  }
}

export function* systemClock({ target: { hub } }: CheckContext): Generator<Problem> {
  const message = clockProblem(hub.clock);
  if (message !== undefined) yield warning('clock-not-trusted', message, pageLink('overview'));
}
