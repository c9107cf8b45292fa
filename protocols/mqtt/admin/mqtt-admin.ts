// Assembles the MQTT interface that the admin API uses.

import type { MessagingDirectory } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { resolveDelayed } from '../server/system/direct-publish.ts';
import { createClientAdmin } from './clients.ts';
import { createDeviceAdmin, type DeviceChanges } from './devices.ts';
import { createMappingAdmin } from './mappings.ts';
import { messagePublisher } from './publisher.ts';
import { QueueSizes } from './queue-sizes.ts';
import { createRecordReader } from './records.ts';
import { createRetainedAdmin } from './retained.ts';
import { createSessionAdmin } from './sessions.ts';
import { createSubscriberAdmin } from './subscribers.ts';
import { createSubscriptionAdmin } from './subscriptions.ts';

export function createMqttAdmin(
  context: Context,
  added: DeviceChanges,
  subscribe: MessagingDirectory['subscribe'],
): Omit<MessagingDirectory, 'bridges'> {
  const mappings = createMappingAdmin(context);
  const sizes = new QueueSizes(context);
  return {
    clients: createClientAdmin(context, sizes),
    devices: createDeviceAdmin(context, sizes, added),
    sessions: createSessionAdmin(context, sizes),
    subscriptions: createSubscriptionAdmin(context),
    retained: createRetainedAdmin(context),
    lastValues: context.lastValues,
    publisher: messagePublisher(context),
    mappings,
    subscribers: createSubscriberAdmin(context, mappings, sizes),
    records: createRecordReader(context),
    waitingPublishCount: () => context.counters.publishesWaiting,
    inputLosses: () => context.inputLosses.recent(),
    wrongClocks: () => context.deviceClocks.wrong(),
    stalledClients: () => context.budgets.output.stalled.recent(),
    resolveDelayed: (message) => resolveDelayed(context, message),
    subscribe,
  };
}
