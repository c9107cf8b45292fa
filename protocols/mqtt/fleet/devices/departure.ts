// Describes the start and the end of a connection for the device history and the client events.

import { ANONYMOUS } from '../../../access/principals.ts';
import type { DeviceConnection, DisconnectReason, LastPublished, Principal } from '../../../port/index.ts';
import { MqttError } from '../../errors.ts';
import { REASON } from '../../reason-codes.ts';
import { type MessageCounts, sumOfMessages } from '../../sessions/live/message-counts.ts';
import type { Session } from '../../sessions/live/session.ts';
import { detached } from '../../wire/limits/strings.ts';
import type { Version } from '../../wire/packets/publish.ts';

const TEXT_LENGTH_MAX = 200;

export const VERSION_NAMES: Readonly<Record<Version, string>> = { 3: '3.1', 4: '3.1.1', 5: '5' };

export type Arrival = Omit<DeviceConnection, `disconnect${string}`>;

export interface Cause {
  readonly reason: DisconnectReason;
  readonly detail?: string | undefined;
}

/** One connection's traffic. */
export interface Activity {
  readonly lastSeenMs: number;
  readonly published: number;
  readonly delivered: number;
  readonly dropped: number;
  readonly lastPublished: LastPublished | undefined;
  /** Absent after a crash, and from a node of release 0.12.0. */
  readonly messages?: MessageCounts | undefined;
}

export interface Departure extends Cause {
  /** Absent if the connection's node did not report it. */
  readonly activity?: Activity | undefined;
  /** Defaults to the time at which the departure is applied. */
  readonly atMs?: number | undefined;
}

export function userOf(principal: Pick<Principal, 'name'> | undefined): string | undefined {
  return principal?.name === ANONYMOUS ? undefined : principal?.name;
}

export function activityOf(session: Session, lastSeenMs: number): Activity {
  const { published, delivered, dropped, lastPublishedTo: last } = session;
  const mqttTopic = session.lastPublishedTopic?.toString() ?? '';
  const lastPublished = last && {
    topicId: last.topicId,
    partition: last.partition,
    offset: last.logEndOffset,
    mqttTopic: mqttTopic.length <= TEXT_LENGTH_MAX ? mqttTopic || undefined : undefined,
  };
  return { lastSeenMs, published, delivered, dropped, lastPublished, messages: sumOfMessages(session) };
}

const REASON_BY_CODE: ReadonlyMap<number, DisconnectReason> = new Map([
  [REASON.KEEP_ALIVE_TIMEOUT, 'keep-alive-timeout'],
  [REASON.SESSION_TAKEN_OVER, 'taken-over'],
  [REASON.ADMINISTRATIVE_ACTION, 'administrator'],
  [REASON.NOT_AUTHORIZED, 'not-authorized'],
  [REASON.BAD_USER_NAME_OR_PASSWORD, 'not-authorized'],
  [REASON.SERVER_SHUTTING_DOWN, 'hub-shutdown'],
  [REASON.MALFORMED_PACKET, 'protocol-error'],
  [REASON.PROTOCOL_ERROR, 'protocol-error'],
  [REASON.TOPIC_NAME_INVALID, 'protocol-error'],
  [REASON.TOPIC_FILTER_INVALID, 'protocol-error'],
  [REASON.TOPIC_ALIAS_INVALID, 'protocol-error'],
  [REASON.PACKET_TOO_LARGE, 'limit-exceeded'],
  [REASON.QUOTA_EXCEEDED, 'limit-exceeded'],
]);

export function causeOf(error: unknown): Cause {
  if (!(error instanceof MqttError)) return { reason: 'hub-error' };
  const reason = REASON_BY_CODE.get(error.reasonCode) ?? 'hub-error';
  const isSelfExplanatory = reason === 'taken-over' || reason === 'keep-alive-timeout';
  return { reason, detail: isSelfExplanatory ? undefined : shortened(error.message) };
}

/** Error messages can quote a topic of 64 KiB. */
export function shortened(text: string): string {
  return text.length <= TEXT_LENGTH_MAX ? text : detached(`${text.slice(0, TEXT_LENGTH_MAX)}…`);
}
