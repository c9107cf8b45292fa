// The user property with which a publisher chooses its record's timestamp.
import { plausibleTimes } from '../../../../storage/base/wall-time.ts';
import { ownerOf } from '../../../access/owners.ts';
import { nameIs } from '../../../mapping/attribute-names.ts';
import { VIA_PROPERTY } from '../../../mapping/bridge-names.ts';
import type { Hub, Principal } from '../../../port/index.ts';
import { type TimestampRules, timestampRules } from '../../../writes/topic-rules.ts';
import type { MqttCounters } from '../../counters.ts';
import { REASON } from '../../reason-codes.ts';
import type { MessageProperties } from '../../wire/packets/message-properties.ts';
import type { DeviceClocks } from './device-clocks.ts';
import type { PublishRejection, Route } from './routes.ts';

const IN_FUTURE = "is in the future; check the sender's clock, and that it sends milliseconds";

export const TIMESTAMP_PROPERTY = 'polylog.timestamp';
const TIMESTAMP_NAME = Buffer.from(TIMESTAMP_PROPERTY);
const VIA_NAME = Buffer.from(VIA_PROPERTY);
const QUOTED_BYTES_MAX = 40;

interface TimestampContext {
  readonly hub: Hub;
  readonly counters: MqttCounters;
  readonly deviceClocks: DeviceClocks;
}

/**
 * Returns undefined if the record gets the hub's time. Call it once `route.partition` has found the topic.
 * @param receivedAtMs the message's arrival, if that is not now
 */
export function chosenTimestamp(
  { hub, counters, deviceClocks }: TimestampContext,
  { clientId, principal }: { readonly clientId: string; readonly principal: Principal },
  route: Route,
  properties: MessageProperties,
  bytes: Buffer,
  receivedAtMs?: number,
): number | PublishRejection | undefined {
  const value = userProperty(properties, bytes, TIMESTAMP_NAME);
  if (value === undefined || properties.isDeferred) return undefined;
  const rules = timestampRules(route.rules!, hub.clock);
  if (rules.logAppendTimeMs >= 0) return undefined;
  const { mqttTopic } = route;
  const { name: kafkaTopic, config } = route.rules!.topic;
  const text = value.toString('utf8', 0, QUOTED_BYTES_MAX);
  // Nineteen digits are a time in nanoseconds.
  const timestampMs = /^\d{1,19}$/.test(text) ? Number(text) : Number.NaN;
  const arrivalMs = receivedAtMs ?? rules.nowMs;
  // While the hub's own clock is in doubt, the device may be right.
  const { earliestMs, latestMs } = plausibleTimes(hub.clock, arrivalMs);
  if (earliestMs === latestMs && !Number.isNaN(timestampMs)) {
    const owner = ownerOf(hub.access, principal);
    deviceClocks.observe({ owner, clientId, mqttTopic, kafkaTopic, timestampMs, arrivalMs });
  }
  const isCapped = timestampMs > latestMs && !config.hasChosenFutureLimit;
  const rule = brokenRule(text, rules);
  if (rule === undefined) return isCapped ? undefined : timestampMs;
  const message = `${TIMESTAMP_PROPERTY} ${JSON.stringify(text)} ${isCapped ? IN_FUTURE : rule}`;
  // A bridge cannot correct a stored record, so a refusal would block the bridge or lose the reading.
  if (!isCapped && userProperty(properties, bytes, VIA_NAME) === undefined)
    return { reasonCode: REASON.PAYLOAD_FORMAT_INVALID, message };
  counters.timestampsReplaced++;
  hub.log.warn('mqtt-timestamp-replaced', { clientId, mqttTopic, reason: message });
  return undefined;
}

function brokenRule(text: string, rules: TimestampRules): string | undefined {
  if (!/^\d{1,15}$/.test(text)) return 'must be a whole number of milliseconds since 1970';
  if (Number(text) > rules.latestTimestampMs)
    return "is further in the future than message.timestamp.after.max.ms allows; check the sender's clock";
  if (Number(text) < rules.earliestTimestampMs)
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
