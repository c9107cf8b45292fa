// Presents recent access denials.
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { Denial, Hub, Principal } from '../../../protocols/port/index.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';

/** A subscription or a will is denied only once for each connection. A rule that allows it ends the problem at once. */
const PROBLEM_MS = 60 * 60_000;
const CLIENTS_COUNTED_MAX = 100;
const DENIALS_PER_CLOCK_READING = 32;

/** Hides the names that a deny rule keeps from the caller. */
export function maySeeDenial({ rules }: Hub, caller: Principal, { kind, name }: Denial): boolean {
  return rules.explain(caller, kind === 'mqtt' ? 'read' : 'describe', kind, name).rule?.effect !== 'deny';
}

/** A command with a payload is never ignored: a wall switch sends one to its own relay. */
function isIgnored({ settings, users }: Hub, { user, kind, name, hasPayload }: Denial): boolean {
  if (kind !== 'mqtt' || !users.devices.added.has(user)) return false;
  const topics = deviceTopicsOf(settings);
  return topics.ignoresDenial(user, name) && !(hasPayload && topics.isCommand(name));
}

/** Describes the newest denial that still applies: of MQTT clients, or of other clients that may not create a topic. */
export async function denialProblem(
  hub: Hub,
  caller: Principal,
  source: 'mqtt' | 'other',
): Promise<{ readonly message: string; readonly clientId: string | undefined } | undefined> {
  const cutoffMs = hub.clock.now() - PROBLEM_MS;
  const clients = new Set<string>();
  let newest: Denial | undefined;
  let examined = 0;
  for (const denial of hub.rules.denials()) {
    // After a change of the rules, every remembered denial of the fleet is evaluated again.
    if (++examined % DENIALS_PER_CLOCK_READING === 0 && !mayRun('queries')) await nextSlice('queries');
    const { user, clientId, operation, name, atMs, reason } = denial;
    if (reason === undefined || atMs < cutoffMs || (source === 'mqtt') !== (clientId !== undefined)) continue;
    if (operation === 'create' && hub.topics.get(name) !== undefined) continue;
    if (denial.isExpected || isIgnored(hub, denial) || !maySeeDenial(hub, caller, denial)) continue;
    newest ??= denial;
    if (clients.add(clientId ?? user).size > CLIENTS_COUNTED_MAX) break;
  }
  if (newest === undefined) return undefined;
  const { user, clientId, reason } = newest;
  const subject =
    clientId === undefined
      ? `user ${JSON.stringify(user)} needs a topic that does not exist`
      : `client ${JSON.stringify(clientId)} of user ${JSON.stringify(user)} was denied`;
  const count = `${clients.size - 1}${clients.size > CLIENTS_COUNTED_MAX ? ' or more' : ''}`;
  return {
    message: `${subject}: ${reason}${clients.size > 1 ? `. Other denied clients: ${count}` : ''}`,
    clientId,
  };
}
