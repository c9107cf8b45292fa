// Adds the devices of a test fleet, and assigns them to their customers.
import { customerNameProblem } from '../../protocols/access/customers.ts';
import { inProcessPrincipal } from '../../protocols/access/principals.ts';
import type { DeviceOutcomes } from '../../protocols/port/index.ts';
import type { Port } from '../embedded/port.ts';

/** @throws RangeError if a name is refused */
export async function addDevices(
  { hub, messaging }: Port,
  unassigned: readonly string[],
  customers: Readonly<Record<string, readonly string[]>>,
  password: string,
): Promise<void> {
  const names = [...new Set([...unassigned, ...Object.values(customers).flat()])];
  if (names.length === 0) return;
  const logins = hub.users.deviceLogins;
  if (logins === undefined) throw new RangeError('devices need a listener with `auth`');
  const actor = inProcessPrincipal('$embedded');
  const devices = names.map((name) => ({ name, password }));
  await requireChanged('add', names, logins.add(actor, devices));
  for (const [customer, listed] of Object.entries(customers)) {
    const problem = customerNameProblem(customer);
    if (problem !== undefined) throw new RangeError(`the name of customer "${customer}" ${problem}`);
    const owned = [...new Set(listed)];
    const shared = owned.find((name) => logins.customers.of(name) !== undefined);
    if (shared !== undefined) throw new RangeError(`device "${shared}" is listed for two customers`);
    await requireChanged('assign', owned, logins.customers.assign(actor, owned, customer));
  }
  // A command waits for a device only once it has a session.
  await messaging.devices.settle(names, () => {});
}

async function requireChanged(
  action: string,
  names: readonly string[],
  pending: DeviceOutcomes,
): Promise<void> {
  const outcomes = await pending;
  if ('error' in outcomes) throw new RangeError(`cannot ${action} the devices: ${outcomes.message}`);
  const index = outcomes.findIndex((outcome) => outcome !== 'changed');
  if (index >= 0) throw new RangeError(`cannot ${action} device "${names[index]}": ${outcomes[index]}`);
}
