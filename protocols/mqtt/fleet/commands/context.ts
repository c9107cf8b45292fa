// What the parts of a device's queue need from their node and from their connection.
import type { Semaphore } from '../../../../storage/base/semaphore.ts';
import type { Hub } from '../../../port/index.ts';
import type { Queues } from '../../delivery/backlog/queues.ts';
import type { Dispatchers } from '../../delivery/dispatch/dispatchers.ts';
import type { EndedSessions } from '../../delivery/durable/ended-sessions.ts';
import type { RetainedMessages } from '../../delivery/retained/retained-messages.ts';
import type { MqttOptions } from '../../options.ts';
import type { CommandListener, CommandScope } from '../../sessions/live/command-listener.ts';
import type { Session, SessionSubscription } from '../../sessions/live/session.ts';
import type { RecentClients } from '../../wire/limits/recent-clients.ts';

export type LogHost = Pick<CommandHost, 'hub' | 'settings' | 'queues' | 'retained'>;

export interface CommandHost {
  readonly hub: Hub;
  readonly settings: MqttOptions;
  readonly queues: Queues;
  readonly retained: RetainedMessages;
  readonly dispatchers: Dispatchers;
  readonly ended: EndedSessions;
  /** With the size of the payload. */
  readonly oversized: RecentClients<number>;
  readonly expiredByDefault: RecentClients;
  /** Bounds the held records that all devices have in memory. */
  readonly reads: Semaphore;
  /** The commands that all sessions hold beyond their own limit. */
  readonly sharedHeld: { count: number };
  /** Its bytes are the topics of the node's large backlogs. */
  readonly sharedTopics: Semaphore;
}

/** A connected device's queue, as its parts see it. */
export interface CommandContext extends CommandListener<Session> {
  readonly host: CommandHost;
  readonly session: Session;
  /** The commands to which any rule applies. */
  readonly commands: CommandScope;
  /** Those that can wait at QoS 0. */
  readonly kept: CommandScope | undefined;
  /** Held commands are sent only while it is `open`: after the resends, and until the device leaves. */
  readonly stage: 'resending' | 'open' | 'stopped';
  ownSubscriptions(topic: string): SessionSubscription[];
}
