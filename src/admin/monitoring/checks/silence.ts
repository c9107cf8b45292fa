// Checks of `mqtt.silent_after`.
import { UPGRADE_ADVICE } from '../../../../protocols/cluster/feature-level.ts';
import type { SilenceSuspension, SilentDevices } from '../../../../protocols/port/index.ts';
import { askOtherNodes } from '../../http/nodes.ts';
import { largest } from '../../http/ranking.ts';
import type { AdminTarget } from '../../http/target.ts';
import { type CheckContext, type Problem, pageLink, warning } from './problem.ts';

export const SILENT_DEVICES_METHOD = 'admin/silent-devices';

const SUSPENSIONS: Readonly<Record<SilenceSuspension, string>> = {
  indexing: 'the last values are being indexed',
  unavailable: 'a partition with readings is unavailable',
  'memory-limit': 'the last-value index is full; raise server.memory_limit',
  clock: "the hub's clock is in doubt",
  storage: 'its results cannot be stored',
  'no-last-values': 'this node has mqtt.last_values = false',
  'feature-level': `it needs a higher feature level; ${UPGRADE_ADVICE}`,
};

/** One problem for the whole cluster. */
export async function* silentDevices({ hub, messaging }: AdminTarget): AsyncGenerator<Problem> {
  if (hub.settings.silenceLimits === undefined) return;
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

export function* suspendedSilenceCheck({ target: { messaging } }: CheckContext): Generator<Problem> {
  const suspension = messaging?.devices.silenceSuspension();
  if (suspension === undefined) return;
  const message = `the check for silent devices is suspended, because ${SUSPENSIONS[suspension]}`;
  yield warning('silence-check-suspended', message, pageLink('devices'));
}
