// The hub's own records about clients: client events and receipts.

import type { AppendRejected, DeviceConnection, Hub, Published } from '../../../port/index.ts';
import type { WriteRules } from '../../../writes/topic-rules.ts';
import { PublishRecordWriter } from '../../wire/records/publish-record-writer.ts';
import { encodeAttributes } from '../../wire/records/record-mapping.ts';

const NO_CLIENT_ID = Buffer.alloc(0);

/** An open connection stands for its `connected` event, and an ended one for its `disconnected` event. */
export type ClientEvent = DeviceConnection;

export function isConnectedEvent({ disconnectReason }: ClientEvent): boolean {
  return disconnectReason === undefined;
}

export function isSameConnection(left: ClientEvent, right: ClientEvent): boolean {
  return left.connectedAtMs === right.connectedAtMs && left.nodeId === right.nodeId;
}

export interface EventRecord {
  readonly clientId: string;
  /** Follows the client ID in the MQTT topic, and starts with a slash. */
  readonly subtopic?: string;
  readonly key: string;
  readonly json: string;
  /** See `RecordWriter.needsFlush`. */
  readonly needsFlush?: boolean;
}

/** MQTT subscribers receive the record on `TOPIC/CLIENT`, with the client ID escaped to form one level. */
export function appendEvent(
  hub: Hub,
  { topic }: WriteRules,
  { clientId, subtopic = '', key, json, needsFlush }: EventRecord,
): Promise<Published | AppendRejected> {
  const record = new PublishRecordWriter();
  record.key = Buffer.from(key);
  record.timestampMs = hub.clock.now();
  record.payload = Buffer.from(json);
  record.payloadEnd = record.payload.length;
  const level = clientId.replaceAll(/[%/+#]/g, encodeURIComponent);
  const mqttTopic = Buffer.from(`${topic.name}/${level}${subtopic}`);
  record.attributes = encodeAttributes({
    topic: mqttTopic,
    clientId: NO_CLIENT_ID,
    qos: 1,
    retain: false,
    packetId: 0,
  });
  const partition = topic.partitions[hub.partitionFor(record.key, topic.partitions.length)]!;
  hub.arrivals.advance();
  return hub.publish(partition, (writer) => {
    record.fill(writer);
    if (needsFlush) writer.needsFlush = true;
  });
}

export function toJson(clientId: string, event: ClientEvent, nowMs: number): string {
  const timestampMs = event.disconnectedAtMs ?? event.connectedAtMs ?? nowMs;
  return JSON.stringify({
    event: isConnectedEvent(event) ? 'connected' : 'disconnected',
    clientId,
    time: new Date(timestampMs).toISOString(),
    timestampMs,
    reason: event.disconnectReason,
    detail: event.disconnectDetail,
    user: event.user ?? null,
    address: event.address,
    listener: event.listener,
    protocol: event.protocol,
    nodeId: event.nodeId,
    connectedAtMs: event.connectedAtMs,
  });
}
