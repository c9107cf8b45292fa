// MQTT QoS 1 clients and Kafka producers and consumers that load a hub until it closes their connections.
import { connect, type Socket } from 'node:net';
import mqttPacket from 'mqtt-packet';
import { FetchRequest } from '../../protocols/kafka/messages/fetch.ts';
import { ProduceRequest } from '../../protocols/kafka/messages/produce.ts';
import { FrameReader } from '../../protocols/kafka/wire/framing.ts';
import { batchOf } from './kafka-batches.ts';
import { requestFrame } from './request-client.ts';

export interface Counts {
  /** Acknowledged MQTT messages and Kafka records. */
  acknowledged: number;
  /** MQTT messages and Fetch responses received. */
  received: number;
  /** Closed connections. */
  ended: number;
}

export const newCounts = (): Counts => ({ acknowledged: 0, received: 0, ended: 0 });

const PUBLISH = 3;
const PUBACK = 4;
const SUBACK = 9;
const CONNACK = 2;

export interface MqttClientOptions {
  readonly port: number;
  readonly clientId: string;
  readonly version: 4 | 5;
  /** Uses a persistent session. */
  readonly isDurable: boolean;
  readonly publishesTo: string;
  readonly subscribesTo: string;
  readonly payloadBytes: number;
}

/** Resolves once subscribed. After `begin` resolves, publishes one message at a time and acknowledges deliveries. */
export function startMqttClient(
  options: MqttClientOptions,
  begin: Promise<void>,
  counts: Counts,
): Promise<void> {
  const { port, clientId, version, isDurable, publishesTo, subscribesTo, payloadBytes } = options;
  const generate = (packet: mqttPacket.Packet): Buffer =>
    mqttPacket.generate(packet, { protocolVersion: version });
  const connectPacket = generate({
    ...{
      cmd: 'connect',
      protocolId: 'MQTT',
      protocolVersion: version,
      clean: !isDurable,
      clientId,
      keepalive: 60,
    },
    ...(version === 5 && isDurable ? { properties: { sessionExpiryInterval: 3600 } } : {}),
  });
  const subscribe = generate({
    ...{ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: subscribesTo, qos: 1 }] },
  });
  const publish = generate({
    ...{ cmd: 'publish', topic: publishesTo, payload: Buffer.alloc(payloadBytes, 'x'), qos: 1, messageId: 2 },
    ...{ dup: false, retain: false },
  });
  return new Promise((resolve) => {
    const socket = openSocket(port, counts, resolve);
    socket.write(connectPacket);
    let rest: Buffer = Buffer.alloc(0);
    socket.on('data', (chunk: Buffer) => {
      const bytes = rest.length === 0 ? chunk : Buffer.concat([rest, chunk]);
      let at = 0;
      for (let end = packetEnd(bytes, at); end !== undefined; end = packetEnd(bytes, at)) {
        const type = bytes[at]! >> 4;
        if (type === CONNACK) socket.write(subscribe);
        else if (type === SUBACK) {
          resolve();
          void begin.then(() => socket.write(publish));
        } else if (type === PUBACK) {
          counts.acknowledged++;
          socket.write(publish);
        } else if (type === PUBLISH) {
          counts.received++;
          socket.write(pubackFor(bytes, at));
        }
        at = end;
      }
      rest = bytes.subarray(at);
    });
  });
}

/** Returns undefined if the packet is incomplete. */
function packetEnd(bytes: Buffer, at: number): number | undefined {
  let length = 0;
  for (let index = 1; index <= 4; index++) {
    const byte = bytes[at + index];
    if (byte === undefined) return undefined;
    length += (byte & 0x7f) * 128 ** (index - 1);
    if (byte < 0x80) {
      const end = at + 1 + index + length;
      return end <= bytes.length ? end : undefined;
    }
  }
  throw new Error('Remaining Length exceeds four bytes');
}

/** Assumes a Remaining Length of one or two bytes. */
function pubackFor(bytes: Buffer, at: number): Buffer {
  const topicAt = at + (bytes[at + 1]! < 0x80 ? 2 : 3);
  const idAt = topicAt + 2 + bytes.readUInt16BE(topicAt);
  return Buffer.from([0x40, 2, bytes[idAt]!, bytes[idAt + 1]!]);
}

const PRODUCE = { key: 0, version: 9 };
const FETCH = { key: 1, version: 12 };
const RECORDS = 10;

/** Produces to the topics round-robin, with one request in flight. */
export function startProducer(port: number, topics: readonly string[], counts: Counts): void {
  const records = batchOf(RECORDS, 0, 100);
  const frames = topics.map((name) =>
    requestFrame(PRODUCE.key, PRODUCE.version, ProduceRequest, {
      ...{ transactionalId: null, acks: -1, timeoutMs: 30_000 },
      topicData: [{ name, partitionData: [{ index: 0, records }] }],
    }),
  );
  startRequestLoop(port, frames, counts, () => {
    counts.acknowledged += RECORDS;
  });
}

/** Repeatedly fetches all topics from offset 0. */
export function startConsumer(port: number, topics: readonly string[], counts: Counts): void {
  const frame = requestFrame(FETCH.key, FETCH.version, FetchRequest, {
    ...{ maxWaitMs: 500, minBytes: 1, maxBytes: 64 * 1024 },
    topics: topics.map((topic) => ({
      topic,
      partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 16 * 1024 }],
    })),
  });
  startRequestLoop(port, [frame], counts, () => {
    counts.received++;
  });
}

function startRequestLoop(
  port: number,
  frames: readonly Buffer[],
  counts: Counts,
  onResponse: () => void,
): void {
  const socket = openSocket(port, counts);
  const responses = new FrameReader(1 << 30);
  let next = 0;
  const sendNext = (): void => {
    socket.write(frames[next++ % frames.length]!);
  };
  sendNext();
  socket.on('data', (chunk: Buffer) => {
    responses.push(chunk);
    for (let response = responses.next(); response !== undefined; response = responses.next()) {
      onResponse();
      sendNext();
    }
  });
}

function openSocket(port: number, counts: Counts, onEnded: () => void = () => undefined): Socket {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  // A connection reset counts as a normal close.
  socket.on('error', () => undefined);
  socket.on('close', () => {
    counts.ended++;
    onEnded();
  });
  return socket;
}
