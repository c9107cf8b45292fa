// Applies one device's addition or removal to its client ID. README.md has the invariants.
import { ANONYMOUS, isDeleted } from '../../../access/principals.ts';
import type { Hub } from '../../../port/index.ts';
import type { DeferredQueues } from '../../delivery/durable/device-queues.ts';
import type { SessionLimits } from '../../sessions/persistence/session-limits.ts';
import { withGeneration } from '../../sessions/persistence/session-owner.ts';
import type { SessionChanges, SessionStore } from '../../sessions/persistence/session-store.ts';
import { receivesCommands } from '../commands/deferred-queues.ts';
import { preparedSession, type QueueStart } from '../commands/prepared-session.ts';
import type { Devices } from '../devices/devices.ts';

export interface Context {
  readonly hub: Hub;
  readonly devices: Devices;
  readonly deferredQueues: DeferredQueues;
  /** `server/sessions.ts` describes these members. */
  readonly sessions: {
    readonly limits: SessionLimits;
    coordinates(clientId: string): boolean;
    onCoordinationChange?(listener: () => void): void;
    stores(): readonly SessionStore[];
    storeOf(clientId: string): SessionStore | undefined;
    serialize(clientId: string, task: () => Promise<void>): Promise<void>;
    settled(clientId: string): Promise<void>;
  };
}

/** `forget` deletes the record of a name that is no longer a device. */
type Step = 'add' | 'remove' | 'forget';

/** Clears the retained status of a removed device. Rejects if a retry may succeed. */
export type ClearStatus = (name: string) => Promise<void>;

export function nextStep({ hub: { users } }: Context, store: SessionStore, name: string): Step | undefined {
  const applied = store.applied.get(name);
  if (users.devices.removed.has(name)) return applied === 'removed' ? undefined : 'remove';
  // The name can have been unblocked, and added again, before its removal was applied.
  if (typeof applied === 'number' && applied < users.generationOf(name)) return 'remove';
  if (users.devices.added.has(name)) return typeof applied === 'number' ? undefined : 'add';
  return applied === undefined ? undefined : 'forget';
}

/** Rejects if the step must be repeated. */
export async function runNextStep(
  context: Context,
  name: string,
  findStart: () => Promise<QueueStart>,
  clearStatus: ClearStatus,
): Promise<void> {
  const store = context.sessions.storeOf(name);
  if (store === undefined) throw new Error('Session state is unavailable');
  const step = nextStep(context, store, name);
  if (step === undefined) return;
  // A removed device keeps its history until its name is unblocked.
  if (store.applied.get(name) === 'removed')
    context.devices.history.removeEarlier(name, context.hub.users.generationOf(name));
  if (step === 'forget') return write(store, name, { applied: null });
  if (step === 'add') return add(context, store, name, await findStart());
  return remove(context, store, name, clearStatus);
}

function add(context: Context, store: SessionStore, name: string, start: QueueStart): Promise<void> {
  const { hub, sessions, devices } = context;
  return sessions.serialize(name, async () => {
    if (nextStep(context, store, name) !== 'add') return;
    const owner = withGeneration(hub.users, { name, listener: '', remoteAddress: '' });
    const applied = { change: owner.generation ?? 0 };
    if (isDeleted(hub.users, store.index.get(name)?.owner))
      throw new Error("The session of the name's previous user has not ended yet");
    const record = devices.history.records.get(name);
    const user = record?.lastConnection?.user;
    if (
      record?.isConnected &&
      user !== name &&
      !hub.access.allowsClientId({ ...owner, name: user ?? ANONYMOUS }, name)
    )
      throw new Error('The connection of another user still has the client ID');
    // A generation is the time of a deletion, so an earlier connection was that of the name's previous user.
    const hasConnected =
      user === name && (record?.lastConnection?.connectedAtMs ?? 0) >= hub.users.generationOf(name);
    if (!hasConnected && (await needsDeferredQueue(context, store, name)))
      return write(store, name, { applied: { ...applied, deferredStart: start.commandEnds } });
    // A user that is marked as a device later keeps the session that it has, or has chosen not to have.
    if (store.index.has(name) || record?.isConnected || hasConnected) return write(store, name, { applied });
    await sessions.limits.admitPrepared(owner, () =>
      write(store, name, { ...preparedSession(hub, owner, start), applied }),
    );
  });
}

/** Whether another user's session has the client ID, and does not get the device's commands. */
async function needsDeferredQueue({ hub }: Context, store: SessionStore, name: string): Promise<boolean> {
  const owner = store.index.get(name)?.owner;
  if (!store.index.has(name) || owner?.name === name) return false;
  return !receivesCommands(hub, name, owner, (await store.read(name))?.subscriptions ?? []);
}

/** The deletion of the user ends its connection and its session. The status must follow their last publish. */
async function remove(
  context: Context,
  store: SessionStore,
  name: string,
  clearStatus: ClearStatus,
): Promise<void> {
  const { hub, sessions, devices } = context;
  await sessions.settled(name);
  const record = devices.history.records.get(name);
  const isConnected = record?.isConnected === true && record.lastConnection!.user === name;
  const isReplaced = isConnected && !hub.users.devices.removed.has(name);
  if (!isReplaced) {
    if (isConnected || isDeleted(hub.users, store.index.get(name)?.owner))
      throw new Error('The connection or session of a removed device has not ended yet');
    await clearStatus(name);
  }
  await sessions.serialize(name, async () => {
    const dropped = await context.deferredQueues.drop(store, name, 'session-deleted');
    if (typeof dropped === 'string') throw new Error(dropped);
    await write(store, name, { applied: { change: 'removed' } });
  });
}

async function write(store: SessionStore, name: string, changes: SessionChanges): Promise<void> {
  const failure = await store.write(name, changes);
  if (failure !== undefined) throw new Error(failure.message);
}
