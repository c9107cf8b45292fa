// Subscribes from inside the process, as an MQTT 5 client on an in-memory stream. Retained messages, mappings,
// replay, shared subscriptions and flow control therefore behave exactly as they do for a network client.
import { Duplex, PassThrough } from 'node:stream';
import mqttPacket, { type Packet } from 'mqtt-packet';
import type { LocalSubscription, SubscriptionRejected } from '../../port/index.ts';
import { isFailure, REASON } from '../reason-codes.ts';
import { FROM_PROPERTY } from '../replay.ts';

const MQTT_5 = { protocolVersion: 5 } as const;
const FILTER_BYTES_MAX = 65_535;

const ERROR_BY_REASON: Readonly<Record<number, SubscriptionRejected['refused']>> = {
  [REASON.NOT_AUTHORIZED]: 'forbidden',
  [REASON.SHARED_SUBSCRIPTIONS_NOT_SUPPORTED]: 'forbidden',
  [REASON.QUOTA_EXCEEDED]: 'limit',
};

/** @param serve attaches the broker to its end of the stream */
export async function subscribeLocally(
  serve: (stream: Duplex) => void,
  filter: string,
  from: 'earliest' | Date | undefined,
): Promise<LocalSubscription | SubscriptionRejected> {
  if (Buffer.byteLength(filter) > FILTER_BYTES_MAX) {
    return { refused: 'invalid', message: `A topic filter is limited to ${FILTER_BYTES_MAX} bytes` };
  }
  const client = new LocalClient();
  serve(client.brokerStream);
  client.send({ cmd: 'connect', clientId: '', clean: true, keepalive: 0, ...MQTT_5 });
  const start = from instanceof Date ? from.toISOString() : from;
  client.send({
    cmd: 'subscribe',
    messageId: 1,
    // Retain Handling 2 omits retained messages, which a replay would otherwise deliver twice.
    subscriptions: [{ topic: filter, qos: 1, rh: start === undefined ? 0 : 2 }],
    properties: start === undefined ? {} : { userProperties: { [FROM_PROPERTY]: start } },
  });
  let reply = await client.receive();
  if (reply?.cmd === 'connack' && reply.reasonCode === REASON.SUCCESS) reply = await client.receive();
  const code = reply?.cmd === 'suback' ? Number(reply.granted[0]) : REASON.UNSPECIFIED_ERROR;
  if (!isFailure(code)) return { messages: client.messages(), close: () => client.close() };
  client.close();
  return { refused: ERROR_BY_REASON[code] ?? 'invalid', message: failureReason(reply) };
}

class LocalClient {
  /** Read only on demand, so a slow application applies backpressure as a full socket does. */
  readonly #input = new PassThrough();
  readonly #packets = parsePackets(this.#input);

  readonly brokerStream = new Duplex({
    read() {},
    // Copied because the broker reuses its output buffers.
    write: (chunk: Buffer, _encoding, callback) => void this.#input.write(Buffer.from(chunk), callback),
    // Closes with the broker's side, so that the broker does not wait for its close timeout.
    final: () => this.close(),
    destroy: (error, callback) => {
      this.#input.end();
      callback(error);
    },
  });

  send(packet: Packet): void {
    if (!this.brokerStream.destroyed) this.brokerStream.push(mqttPacket.generate(packet, MQTT_5));
  }

  /** Resolves with undefined once the connection is closed. */
  async receive(): Promise<Packet | undefined> {
    return (await this.#packets.next()).value;
  }

  async *messages(): LocalSubscription['messages'] {
    for (;;) {
      const packet = await this.receive();
      if (packet?.cmd !== 'publish') return failureReason(packet);
      const { topic, payload, retain, messageId, properties = {} } = packet;
      if (messageId !== undefined) this.send({ cmd: 'puback', messageId, reasonCode: REASON.SUCCESS });
      yield {
        topic,
        // Copied so that keeping one message does not keep its whole chunk in memory.
        payload: Buffer.from(payload),
        retain,
        userProperties: { ...properties.userProperties },
        contentType: properties.contentType,
        responseTopic: properties.responseTopic,
        correlationData: properties.correlationData && Buffer.from(properties.correlationData),
        expirySeconds: properties.messageExpiryInterval,
      };
    }
  }

  close(): void {
    this.brokerStream.destroy();
  }
}

async function* parsePackets(chunks: AsyncIterable<Buffer>): AsyncGenerator<Packet, undefined> {
  const packets: Packet[] = [];
  const parser = mqttPacket.parser(MQTT_5).on('packet', (packet) => packets.push(packet));
  for await (const chunk of chunks) {
    parser.parse(chunk);
    yield* packets.splice(0);
  }
}

function failureReason(packet: Packet | undefined): string {
  const hasReason = packet?.cmd === 'connack' || packet?.cmd === 'suback' || packet?.cmd === 'disconnect';
  return (hasReason ? packet.properties?.reasonString : undefined) ?? 'The connection was closed';
}
