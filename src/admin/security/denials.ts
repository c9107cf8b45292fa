// Presents recent access denials.
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { Denial, Hub, Principal } from '../../../protocols/port/index.ts';
import { mayRun, nextSlice } from '../../../storage/base/scheduler.ts';
import { askOtherNodes } from '../http/nodes.ts';

export const DENIED_CLIENTS_METHOD = 'admin/denied-clients';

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

/** Whether the denial is recent, and the request would still fail. */
export function isCurrentDenial(hub: Hub, denial: Denial): boolean {
  const { operation, name, atMs, reason } = denial;
  if (reason === undefined || denial.isExpected || atMs < hub.clock.now() - PROBLEM_MS) return false;
  return !(operation === 'create' && hub.topics.get(name) !== undefined) && !isIgnored(hub, denial);
}

async function* currentDenials(hub: Hub): AsyncGenerator<Denial> {
  let examined = 0;
  for (const denial of hub.rules.denials()) {
    // After a change of the rules, every remembered denial of the fleet is evaluated again.
    if (++examined % DENIALS_PER_CLOCK_READING === 0 && !mayRun('queries')) await nextSlice('queries');
    if (isCurrentDenial(hub, denial)) yield denial;
  }
}

/** The MQTT client IDs with a current denial on this node. */
export async function deniedClients(hub: Hub): Promise<string[]> {
  const clientIds = new Set<string>();
  for await (const { clientId } of currentDenials(hub)) if (clientId !== undefined) clientIds.add(clientId);
  return [...clientIds];
}

/** Like {@link deniedClients}, on all nodes that respond. */
export async function deniedInCluster(hub: Hub): Promise<string[]> {
  if (!hub.access.enforced) return [];
  const { replies } = await askOtherNodes<string[]>(hub, DENIED_CLIENTS_METHOD, null);
  return (await deniedClients(hub)).concat(...replies.map(({ reply }) => reply));
}

/** Describes the newest denial that still applies: of MQTT clients, or of other clients that may not create a topic. */
export async function denialProblem(
  hub: Hub,
  caller: Principal,
  source: 'mqtt' | 'other',
): Promise<{ readonly message: string; readonly clientId: string | undefined } | undefined> {
  const clients = new Set<string>();
  let newest: Denial | undefined;
  for await (const denial of currentDenials(hub)) {
    const { user, clientId } = denial;
    if ((source === 'mqtt') !== (clientId !== undefined) || !maySeeDenial(hub, caller, denial)) continue;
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
