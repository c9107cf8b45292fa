// Adds the devices that fit, and deals with what an earlier device of the same name has left behind.
import type {
  DeviceLogins,
  DeviceOutcome,
  DevicePassword,
  LeftoverMessages,
  Principal,
  SessionShortage,
} from '../../../protocols/port/index.ts';
import { mapConcurrently } from '../../../storage/base/concurrently.ts';
import { deviceNameProblem } from '../../config/definitions/user-names.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireSuccess } from './errors.ts';

const NAMES_PENDING_MAX = 16;

export interface Leftovers extends LeftoverMessages {
  readonly rules: number;
}

export interface Addition {
  readonly actor: Principal;
  readonly devices: readonly DevicePassword[];
  readonly choice: 'delete' | 'keep' | undefined;
  /** Also adds the devices whose sessions do not fit. */
  readonly ignoresLimits: boolean;
  onNoRoom(name: string, shortage: SessionShortage): void;
  /** Called for each device that is refused because `choice` is missing. */
  onRefused(name: string, leftovers: Leftovers): void;
}

/** Refuses the new names whose sessions would not fit, because commands would not wait for them. */
export async function addDevices(
  target: AdminTarget,
  logins: DeviceLogins,
  addition: Addition,
): Promise<DeviceOutcome[]> {
  const { hub, messaging } = target;
  if (addition.ignoresLimits || messaging === undefined || !logins.settings().marksDevices)
    return addWithLeftovers(target, logins, addition);
  const isNew = (name: string) =>
    deviceNameProblem(name) === undefined &&
    hub.users.get(name) === undefined &&
    !hub.users.devices.removed.has(name);
  const names = addition.devices.map(({ name }) => name);
  const { refused, release } = messaging.devices.reserve(names.filter(isNew));
  for (const [name, shortage] of refused) addition.onNoRoom(name, shortage);
  const devices = addition.devices.filter(({ name }) => !refused.has(name));
  const outcomes = await addWithLeftovers(target, logins, { ...addition, devices }).finally(release);
  return names.map((name) => (refused.has(name) ? 'no-room' : outcomes.shift()!));
}

/** The leftovers are deleted before the user exists, so that a repeat completes an interrupted request. */
async function addWithLeftovers(
  { hub, messaging }: AdminTarget,
  logins: DeviceLogins,
  { actor, devices, choice, onRefused }: Addition,
): Promise<DeviceOutcome[]> {
  const outcomes = requireSuccess(await logins.add(actor, devices, choice === 'keep' ? 'same' : undefined));
  const reused = devices.filter((_, index) => outcomes[index] === 'has-leftovers');
  if (reused.length === 0) return outcomes;

  const ruleIds = new Map(reused.map(({ name }) => [name, [] as string[]]));
  for (const { user, effect, source, id, addedAtMs = 0 } of hub.rules.list())
    if (effect === 'allow' && source === 'runtime' && addedAtMs <= (logins.formerRemovalMs(user) ?? 0))
      ruleIds.get(user)?.push(id);

  const isFree = await mapConcurrently(reused, NAMES_PENDING_MAX, async ({ name }) => {
    const removedAtMs = logins.formerRemovalMs(name) ?? 0;
    const ids = ruleIds.get(name)!;
    if (choice === 'delete') {
      const rejection = await messaging?.devices.deleteLeftovers(name, removedAtMs);
      if (rejection !== undefined) throw new AdminError('storage', rejection.message);
      if (ids.length > 0) requireSuccess(await hub.rules.remove(actor, ids));
      return true;
    }
    const messages = await messaging?.devices.countLeftovers(name, removedAtMs);
    const leftovers = { retained: 0, lastValues: 0, ...messages, rules: ids.length };
    if (Object.values(leftovers).every((count) => count === 0)) return true;
    onRefused(name, leftovers);
    return false;
  });
  const due = reused.filter((_, index) => isFree[index]);
  const added = requireSuccess(await logins.add(actor, due, 'new'));
  const byName = new Map(due.map(({ name }, index) => [name, added[index]!]));
  return devices.map(({ name }, index) => byName.get(name) ?? outcomes[index]!);
}
