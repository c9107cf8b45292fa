// Changes the customer of devices. A move releases a device, cancels its commands and then assigns it. The device has no
// customer in between, so a repeat completes an interrupted move.

import { resourceOwner } from '../../../protocols/access/owners.ts';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import type { DeviceCustomers, DeviceOutcome, Principal } from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { countRecords, requireErasable, startErasure } from '../devices/erasure-routes.ts';
import { type Confirmed, requireConfirmed } from '../http/confirmed.ts';
import { refreshAllNodes, refreshMetadata } from '../http/nodes.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireSuccess } from '../security/errors.ts';
import { delayedOfDevices } from './delayed.ts';
import { findHistory, type History } from './history.ts';

const NAMES_PENDING_MAX = 16;

export interface Assignment extends Confirmed {
  readonly actor: Principal;
  readonly names: readonly string[];
  readonly customer: string | undefined;
  /** Without it, a device with history gets no new customer. */
  readonly history: 'keep' | 'erase' | undefined;
  /** Allows an erasure to leave messages that the new customer cannot see. */
  readonly isPartial?: boolean | undefined;
}

interface Cancelled {
  readonly cancelled: number;
  /** The topics whose retained commands were cleared. */
  readonly retainedCommands: string[];
}

export interface AssignmentResult extends Partial<Cancelled> {
  readonly name: string;
  readonly outcome: DeviceOutcome;
  readonly history?: History | undefined;
  readonly erasedRecords?: number | undefined;
  readonly isCountComplete?: boolean | undefined;
}

export async function assignDevices(
  target: AdminTarget,
  customers: DeviceCustomers,
  { actor, names, customer, history: choice, isPartial = false, confirmed }: Assignment,
): Promise<AssignmentResult[]> {
  const { hub } = target;
  await refreshMetadata(hub);
  const changing = names.filter(
    (name) => hub.users.devices.added.has(name) && customers.of(name) !== customer,
  );
  const checked = customer === undefined || choice === 'keep' ? [] : changing;
  const scope = choice === 'erase' ? 'unerasable' : 'all';
  const survey = choice === 'erase' ? await requireErasable(target, actor, changing, isPartial) : undefined;
  await requireConfirmed({ confirmed }, () => countRecords(survey));
  const histories = await findHistory(target, resourceOwner(hub.access, actor), checked, scope);

  const leaving = changing.filter((name) => !histories.has(name));
  const isReturning = (name: string): boolean =>
    customer !== undefined && customers.removedFrom(name) === customer;
  const endsHistory = choice === 'erase' || (customer !== undefined && choice !== 'keep');
  requireSuccess(
    await customers.release(
      actor,
      leaving.filter((name) => !isReturning(name)),
      endsHistory,
    ),
  );
  // An erasure cancels the commands itself, and hides its device from the next customer until it is done.
  const erased = choice === 'erase' ? leaving : [];
  const erasedRetained = new Map<string, string[] | undefined>();
  await mapConcurrently(erased, NAMES_PENDING_MAX, async (name) => {
    const filters = deviceTopicsOf(hub.settings).filters('commands', name);
    erasedRetained.set(name, (await target.messaging?.devices.retainedTopics(filters))?.sort());
  });
  const unstarted = erased.length > 0 ? await startErasure(target, actor, erased) : [];
  const moving = names.filter(
    (name) => !histories.has(name) && !erased.includes(name) && customers.isMoving(name),
  );
  const cancellations = await cancelCommands(target, moving);

  const interrupted = new Set([...unstarted, ...moving.filter((name) => !cancellations.has(name))]);
  const due = names.filter((name) => !histories.has(name) && !interrupted.has(name));
  const outcomes = requireSuccess(
    await customers.assign(actor, due, customer, customer !== undefined && choice !== 'keep'),
  );
  await refreshAllNodes(hub);
  const byName = new Map(due.map((name, index) => [name, outcomes[index]!]));
  return names.map((name) => ({
    name,
    outcome: byName.get(name) ?? (histories.has(name) ? 'has-history' : 'interrupted'),
    history: histories.get(name),
    ...(erased.includes(name) && {
      erasedRecords: survey?.records.get(name),
      isCountComplete: survey?.isComplete,
      retainedCommands: erasedRetained.get(name) ?? [],
    }),
    ...cancellations.get(name),
  }));
}

/** Cancels the delayed and waiting commands, and clears the retained ones. Leaves out the devices that may have some left. */
export async function cancelCommands(
  target: Pick<AdminTarget, 'hub' | 'messaging'>,
  names: readonly string[],
): Promise<Map<string, Cancelled>> {
  const { hub, messaging } = target;
  const results = new Map<string, Cancelled>();
  if (names.length === 0) return results;
  // No node may accept another command from the former customer.
  await refreshAllNodes(hub);
  // A delayed command that falls due meanwhile becomes a waiting one, so those come second.
  const delayed = await delayedOfDevices(target, { names, action: 'cancel-commands' });
  if (delayed === undefined) return results;
  await mapConcurrently([...names.entries()], NAMES_PENDING_MAX, async ([index, name]) => {
    if (messaging === undefined) return;
    // A cancellation makes the device reconnect, and it would then get its retained commands.
    const filters = deviceTopicsOf(hub.settings).filters('commands', name);
    const retained = await messaging.devices.retainedTopics(filters);
    if (retained === undefined) return;
    if (retained.length > 0 && !(await messaging.devices.eraseRetained(filters, () => true))) return;
    const waiting = await messaging.devices.cancel(name).catch(() => undefined);
    if (waiting === undefined || waiting.refused === 'unavailable') return;
    const waitingCount = waiting.refused ? 0 : waiting.cancelled + waiting.alreadySent;
    results.set(name, {
      cancelled: waitingCount + delayed[index]!,
      retainedCommands: retained.sort(),
    });
  });
  return results;
}
