// Checks of `mqtt.silent_after`.
import { UPGRADE_ADVICE } from '../../../../protocols/cluster/feature-level.ts';
import type { SilenceLimit, SilenceSuspension, SilentDevices } from '../../../../protocols/port/index.ts';
import { askOtherNodes } from '../../http/nodes.ts';
import { largest } from '../../http/ranking.ts';
import type { AdminTarget } from '../../http/target.ts';
import { type CheckContext, type Problem, pageLink, warning } from './problem.ts';

export const SILENT_DEVICES_METHOD = 'admin/silent-devices';

const SUSPENSIONS: Readonly<Record<SilenceSuspension, string>> = {
  indexing: 'the last values are being indexed',
  unavailable: 'a partition with readings is unavailable, or refuses writes',
  'memory-limit': 'the last-value index is full; raise server.memory_limit',
  clock: "the hub's clock is in doubt",
  storage: 'its results cannot be stored',
  failed: 'it has failed; the log has the error',
  'no-last-values': 'this node has mqtt.last_values = false',
  'feature-level': `it needs a higher feature level; ${UPGRADE_ADVICE}`,
};

/** One problem of each kind for the whole cluster. */
export async function* silentDevices({ hub, messaging }: AdminTarget): AsyncGenerator<Problem> {
  if (hub.settings.silenceLimits === undefined) return;
  const unused = unusedPatterns(hub.settings.silenceLimits, hub.users.devices.added.keys());
  if (unused.length > 0)
    yield warning(
      'silence-pattern-unused',
      `patterns of mqtt.silent_after that match no added device: ${unused.length}, such as ${JSON.stringify(unused[0])}. Correct or delete them`,
      pageLink('devices'),
    );
  const { replies } = await askOtherNodes<SilentDevices>(hub, SILENT_DEVICES_METHOD, null);
  const nodes = replies.map(({ reply }) => reply).concat(messaging?.devices.silent() ?? []);
  const count = nodes.reduce((sum, node) => sum + node.count, 0);
  const [example] = largest(
    nodes.flatMap(({ newest }) => newest ?? []),
    ({ sinceMs }) => sinceMs,
    1,
  );
  if (example === undefined) return;
  yield warning(
    'devices-silent',
    `devices without a reading within mqtt.silent_after: ${count}, such as ${JSON.stringify(example.name)}. To list them, run: polylog devices list --state silent`,
    pageLink('devices', { state: 'silent' }),
  );
}

/** A mistyped pattern would leave its devices unwatched. An exemption, or a hub without devices, hides no silence. */
function unusedPatterns(limits: readonly SilenceLimit[], names: Iterable<string>): string[] {
  const unused = new Set(limits.flatMap(({ pattern, limitMs }) => (limitMs === undefined ? [] : pattern)));
  const lengths = new Set(unused.values().flatMap((each) => (each.endsWith('*') ? [each.length - 1] : [])));
  let hasDevices = false;
  for (const name of names) {
    hasDevices = true;
    unused.delete(name);
    for (const length of lengths) unused.delete(`${name.slice(0, length)}*`);
    if (unused.size === 0) break;
  }
  return hasDevices ? [...unused] : [];
}

export function* suspendedSilenceCheck({ target: { messaging } }: CheckContext): Generator<Problem> {
  const suspension = messaging?.devices.silenceSuspension();
  if (suspension === undefined) return;
  const message = `the check for silent devices is suspended, because ${SUSPENSIONS[suspension]}`;
  yield warning('silence-check-suspended', message, pageLink('devices'));
}
