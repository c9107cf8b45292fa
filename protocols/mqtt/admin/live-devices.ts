// The state of this node's open connections, for the device list.
import type { DeviceWill } from '../../port/index.ts';
import type { Client, Context } from '../client.ts';
import { activityOf } from '../fleet/devices/departure.ts';
import type { LiveDevice, LiveMessages, LiveQuery } from '../fleet/devices/directory.ts';
import { sumOfMessages } from '../sessions/live/message-counts.ts';
import type { StoredWill } from '../sessions/state-records/session-records.ts';
import type { QueueSizes } from './queue-sizes.ts';
import { liveSubscriptions } from './subscriptions.ts';

/** The largest page size. */
const TOP_MAX = 1000;

export async function liveDevices(
  { clients }: Context,
  sizes: QueueSizes,
  query: LiveQuery,
): Promise<LiveDevice[]> {
  await sizes.refreshLive('clientIds' in query ? query.clientIds : clients.keys());
  if ('clientIds' in query)
    return query.clientIds.flatMap((id) => toLiveDevice(clients.get(id), sizes, query.withDetail) ?? []);
  const devices: LiveDevice[] = [];
  for (const client of clients.values()) {
    const { dropped = 0, inflightCount = 0, lag } = client.session ?? {};
    const mayRank = query.top === 'dropped' ? dropped > 0 : inflightCount > 0 || lag?.queueCursors().length;
    if (mayRank) devices.push(toLiveDevice(client, sizes)!);
  }
  return devices.sort((left, right) => right[query.top] - left[query.top]).slice(0, TOP_MAX);
}

export function liveMessages({ clients }: Context, clientIds: readonly string[]): LiveMessages[] {
  return clientIds.flatMap((clientId): LiveMessages[] => {
    const session = clients.get(clientId)?.session;
    return session === undefined ? [] : [[clientId, sumOfMessages(session)]];
  });
}

function toLiveDevice(
  client: Client | undefined,
  sizes: QueueSizes,
  withDetail = false,
): LiveDevice | undefined {
  const session = client?.session;
  if (client === undefined || session === undefined) return undefined;
  const { queued, queuedIsEstimate } = sizes.estimateLive(session);
  const device = {
    clientId: session.clientId,
    ...activityOf(session, client.receivedAtMs),
    queued,
    queuedIsEstimate,
  };
  if (!withDetail) return device;
  const detail = {
    keepaliveSeconds: session.connectInfo?.keepAliveSeconds,
    inflight: session.inflightCount,
    subscriptions: liveSubscriptions(session).map(({ filter, qos }) => ({
      filter,
      qos,
      isPrepared: session.commands?.isUnclaimed(filter),
    })),
    will: client.will && toDeviceWill(client.will),
  };
  return { ...device, detail };
}

/** Omits the payload, which only readers of the topic may see. */
export function toDeviceWill({ topic, qos, retain, delaySeconds, payload }: StoredWill): DeviceWill {
  return { topic, qos, retain, delaySeconds, bytes: payload.length };
}
