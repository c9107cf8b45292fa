// The user property with which a publisher chooses its record's timestamp.
import {
  DATE_MS_MAX,
  parseTimeHeader,
  type RefusedTime,
  TIME_LENGTH_MAX,
} from '../../../../storage/base/time-text.ts';
import { plausibleTimes } from '../../../../storage/base/wall-time.ts';
import { ownerOf } from '../../../access/owners.ts';
import { nameIs } from '../../../mapping/attribute-names.ts';
import { VIA_PROPERTY } from '../../../mapping/bridge-names.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { type TimestampRules, timestampRules } from '../../../writes/topic-rules.ts';
import type { MqttCounters } from '../../counters.ts';
import { REASON } from '../../reason-codes.ts';
import { TIMESTAMP_PROPERTY, WAITED_PROPERTY } from '../../wire/output/message-output.ts';
import type { MessageProperties } from '../../wire/packets/message-properties.ts';
import type { DeviceClocks } from './device-clocks.ts';
import type { PublishRejection, Route } from './routes.ts';
import { SourceClock } from './source-clock.ts';

const IN_FUTURE = "is in the future; check the sender's clock";

const TIMESTAMP_NAME = Buffer.from(TIMESTAMP_PROPERTY);
const WAITED_NAME = Buffer.from(WAITED_PROPERTY);
const VIA_NAME = Buffer.from(VIA_PROPERTY);
const QUOTED_LENGTH_MAX = 40;

/** By the sender of each connection that has carried a message's wait. */
const sourceClocks = new WeakMap<object, SourceClock>();

interface TimestampContext {
  readonly hub: Hub;
  readonly counters: MqttCounters;
  readonly deviceClocks: DeviceClocks;
}

/**
 * Returns undefined if the record gets the hub's time. Call it once `route.partition` has found the topic.
 * @param sender the same object for all messages of a connection
 * @param receivedAtMs the message's arrival, if that is not now
 */
export function chosenTimestamp(
  { hub, counters, deviceClocks }: TimestampContext,
  sender: { readonly clientId: string; readonly principal: Principal },
  route: Route,
  properties: MessageProperties,
  bytes: Buffer,
  receivedAtMs?: number,
): number | PublishRejection | undefined {
  const value = userProperty(properties, bytes, TIMESTAMP_NAME);
  const waited = userProperty(properties, bytes, WAITED_NAME);
  if ((value ?? waited) === undefined || properties.isDeferred) return undefined;
  const rules = timestampRules(route.rules!, hub.clock);
  if (rules.logAppendTimeMs >= 0) return undefined;
  const { clientId, principal } = sender;
  const { mqttTopic } = route;
  const { name: kafkaTopic, config } = route.rules!.topic;
  const arrivalMs = receivedAtMs ?? rules.nowMs;
  // While the hub's own clock is in doubt, the sender may be right.
  const { earliestMs, latestMs } = plausibleTimes(hub.clock, arrivalMs);
  const corrected =
    waited !== undefined && earliestMs === latestMs
      ? correctByWait(sender, value, waited, arrivalMs)
      : undefined;
  const text = corrected ?? value?.toString('utf8', 0, TIME_LENGTH_MAX + 1);
  if (text === undefined) return undefined;
  const time = parseTimeHeader(text);
  const timestampMs = typeof time === 'number' ? Math.floor(time) : Number.NaN;
  if (earliestMs === latestMs && !Number.isNaN(timestampMs)) {
    const owner = ownerOf(hub.access, principal);
    deviceClocks.observe({ owner, clientId, mqttTopic, kafkaTopic, timestampMs, arrivalMs });
  }
  const rule = typeof time === 'number' ? brokenRule(timestampMs, rules) : invalidRule(time);
  // A board that counts milliseconds from its boot reaches ten digits after twelve days. It must not lose its readings then.
  const mayBeUptime = rule !== undefined && /^\d{10}$/.test(text);
  const isCapped = timestampMs > latestMs && (!config.hasChosenFutureLimit || mayBeUptime);
  if (rule === undefined) return isCapped ? undefined : timestampMs;
  const message = `${TIMESTAMP_PROPERTY} ${JSON.stringify(text.slice(0, QUOTED_LENGTH_MAX))} ${isCapped ? IN_FUTURE : rule}`;
  // A bridge cannot correct a stored record, so a refusal would block the bridge or lose the reading.
  if (!isCapped && userProperty(properties, bytes, VIA_NAME) === undefined)
    return { reasonCode: REASON.PAYLOAD_FORMAT_INVALID, message };
  counters.timestampsReplaced++;
  hub.log.warn('mqtt-timestamp-replaced', { clientId, mqttTopic, reason: message });
  return undefined;
}

/** The time that a message states, even if its record gets the hub's. Only customers' devices need it. */
export function statedTimestamp(hub: Hub, properties: MessageProperties, bytes: Buffer): number | undefined {
  if (!hub.access.hasDeviceRules || properties.isDeferred) return undefined;
  const value = userProperty(properties, bytes, TIMESTAMP_NAME);
  const time = value && parseTimeHeader(value.toString('utf8', 0, TIME_LENGTH_MAX + 1));
  return typeof time === 'number' ? time : undefined;
}

/**
 * Dates a bridged message by this hub's clock, if its source's clock is wrong or unset.
 * Overwrites `value` with the result, which subscribers and the next bridge would otherwise take for the reading's own time.
 */
function correctByWait(
  sender: object,
  value: Buffer | undefined,
  waited: Buffer,
  arrivalMs: number,
): string | undefined {
  const waitedMs = Number(waited.toString());
  if (!(waitedMs >= 0 && waitedMs < arrivalMs)) return undefined;
  const statedMs = Number(value?.toString());
  let timeMs = arrivalMs - waitedMs;
  if (Number.isFinite(statedMs)) {
    const clock = sourceClocks.getOrInsertComputed(sender, () => new SourceClock());
    const errorMs = clock.observe(statedMs + waitedMs, arrivalMs);
    if (errorMs === 0) return undefined;
    timeMs = statedMs + errorMs;
  }
  const text = String(Math.round(timeMs));
  if (value?.length === text.length) {
    value.write(text);
    // A publish that has to wait comes here again. The wait is never stored.
    waited.fill('-');
  }
  return text;
}

function invalidRule({ cause }: RefusedTime): string {
  return cause === 'no-zone'
    ? 'has no time zone; add Z or an offset such as +02:00'
    : 'must be Unix time, or an ISO 8601 time with a zone or offset';
}

function brokenRule(timestampMs: number, rules: TimestampRules): string | undefined {
  if (timestampMs < 0) return 'is before 1970';
  if (timestampMs > Math.min(rules.latestTimestampMs, DATE_MS_MAX))
    return "is further in the future than message.timestamp.after.max.ms allows; check the sender's clock";
  if (timestampMs < rules.earliestTimestampMs)
    return "is further in the past than message.timestamp.before.max.ms allows; check the sender's clock";
  return undefined;
}

function userProperty(
  { userProperties }: MessageProperties,
  bytes: Buffer,
  name: Buffer,
): Buffer | undefined {
  for (let at = 0; at < userProperties.length; at += 4)
    if (nameIs(name, bytes, userProperties[at]!, userProperties[at + 1]!))
      return bytes.subarray(userProperties[at + 2], userProperties[at + 3]);
  return undefined;
}
