// Reads a command from its record.
import { COPY_HEADERS, RECEIPT_HEADER } from '../../../protocols/mapping/receipts.ts';
import type { Hub, MqttRecordReader, Partition, RecordCursor } from '../../../protocols/port/index.ts';

export const RECEIPT_PROPERTY = RECEIPT_HEADER.toString();
const COPY_PROPERTIES = COPY_HEADERS.map(String);

export interface StoredCommand {
  readonly id: string;
  /** Undefined for a command of a Kafka or MQTT client, and on a hub without logins. */
  readonly sender: string | undefined;
  readonly mqttTopic: string;
  /** The Kafka topic. */
  readonly topic: string;
  readonly partition: number;
  readonly offset: number;
  readonly timestampMs: number;
  readonly expiresAtMs: number | null;
  /** It is retained or was published at QoS 0, so no lifetime applies. */
  readonly isExemptFromLifetime?: boolean;
  readonly isRetained?: boolean;
  /** 0 if it is not known. */
  readonly arrivalStamp: number;
}

/** The hub's time when the command was stored. Its timestamp may come from a producer's clock. */
export function arrivalMsOf(
  { arrivals }: Hub,
  { arrivalStamp, timestampMs }: Pick<StoredCommand, 'arrivalStamp' | 'timestampMs'>,
): number {
  return arrivalStamp === 0 ? timestampMs : Math.ceil(arrivals.timeOf(arrivalStamp));
}

/** Undefined if the cursor's record does not ask for receipts. */
export function readCommand(
  records: MqttRecordReader,
  cursor: RecordCursor,
  { topic, partition }: Partition,
): StoredCommand | undefined {
  if (cursor.headerCount === 0) return undefined;
  const {
    topic: mqttTopic,
    userProperties,
    expirySeconds,
    retain,
    qos,
  } = records.messageOf(cursor, topic, partition);
  const id = userProperties.findLast(({ name }) => name === RECEIPT_PROPERTY)?.value;
  if (id === undefined || userProperties.some(({ name }) => COPY_PROPERTIES.includes(name))) return undefined;
  const { offset, timestampMs, arrivalStamp } = cursor;
  const expiresAtMs = expirySeconds === undefined ? null : Math.round(timestampMs + expirySeconds * 1000);
  const sender = records.senderOf(cursor);
  return {
    id,
    sender,
    mqttTopic,
    topic,
    partition,
    offset,
    timestampMs,
    expiresAtMs,
    isExemptFromLifetime: retain || qos === 0,
    isRetained: retain,
    arrivalStamp,
  };
}
