// Assembles the MQTT interface that the admin API uses.
import type { MessagingDirectory } from '../../port/index.ts';
import type { Context } from '../client.ts';
import { clientDirectory } from './clients.ts';
import { mappingDirectory } from './mappings.ts';
import { messagePublisher } from './publisher.ts';
import { retainedDirectory } from './retained.ts';
import { sessionDirectory } from './sessions.ts';
import { subscriptionDirectory } from './subscriptions.ts';

export function messagingDirectory(
  context: Context,
  subscribe: MessagingDirectory['subscribe'],
): MessagingDirectory {
  return {
    clients: clientDirectory(context),
    sessions: sessionDirectory(context),
    subscriptions: subscriptionDirectory(context),
    retained: retainedDirectory(context),
    publisher: messagePublisher(context),
    mappings: mappingDirectory(context),
    subscribe,
  };
}
