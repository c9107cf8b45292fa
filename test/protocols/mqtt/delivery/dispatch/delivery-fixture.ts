// The delivery path without sockets: an in-memory hub and fake clients whose reads and acknowledgements the test
// controls.

import type { IPublishPacket, Packet } from 'mqtt-packet';
import mqttPacket from 'mqtt-packet';
import { NO_MAPPINGS } from '../../../../../protocols/mapping/mappings.ts';
import { ALL_TOPICS } from '../../../../../protocols/mapping/redirects.ts';
import { newCounters } from '../../../../../protocols/mqtt/counters.ts';
import { DeliveryReader } from '../../../../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { Dispatchers } from '../../../../../protocols/mqtt/delivery/dispatch/dispatchers.ts';
import { PublishOrder } from '../../../../../protocols/mqtt/delivery/order/publish-order.ts';
import { DEFAULT_OPTIONS } from '../../../../../protocols/mqtt/options.ts';
import type { SessionSubscription } from '../../../../../protocols/mqtt/sessions/live/session.ts';
import { Session } from '../../../../../protocols/mqtt/sessions/live/session.ts';
import { Outcomes } from '../../../../../protocols/mqtt/sessions/outcomes/outcomes.ts';
import { MatchCache } from '../../../../../protocols/mqtt/sessions/subscriptions/deliveries.ts';
import { RecordTopics } from '../../../../../protocols/mqtt/sessions/subscriptions/record-topic.ts';
import type { Subscription } from '../../../../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import { SubscriptionTree } from '../../../../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import type { Sink } from '../../../../../protocols/mqtt/wire/output/output.ts';
import { FlushQueue, Output, OutputBuffers } from '../../../../../protocols/mqtt/wire/output/output.ts';
import type { QoS } from '../../../../../protocols/mqtt/wire/packets/publish.ts';
import { PublishRecordWriter } from '../../../../../protocols/mqtt/wire/records/publish-record-writer.ts';
import { encodeAttributes } from '../../../../../protocols/mqtt/wire/records/record-mapping.ts';
import type { Clock } from '../../../../../protocols/port/index.ts';
import type { FakePartition } from '../../../../helpers/fake-mqtt-hub.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';
import { turns } from '../../../../helpers/turns.ts';

export const QOS0_LAG_MAX_MS = 10_000;
export const OUTPUT_BYTES_MAX = 128 * 1024;

/** Yields to the event loop so that pending deliveries finish. */
export async function settle(): Promise<void> {
  await turns(4);
}

export interface ClientOptions {
  readonly version?: 4 | 5;
  readonly inflightMax?: number;
  readonly packetBytesMax?: number;
  readonly topicAliasMaximum?: number;
}

/** The other end of a session: reads at once, unless it is stalled. */
export class FakeClient implements Sink {
  readonly packets: Packet[] = [];
  readonly session: Session;
  /** Whether QoS 1 and 2 are acknowledged as they come. */
  acknowledges = true;
  /** Peak number of unread bytes. */
  waitingMax = 0;
  #stalled = false;
  #waiting: { readonly chunk: Buffer; written(): void }[] = [];
  #waitingBytes = 0;
  readonly #parser;
  readonly #unacknowledged: IPublishPacket[] = [];

  readonly #clock: Clock;

  constructor(createSession: (sink: FakeClient) => Session, version: 4 | 5, clock: Clock) {
    this.#clock = clock;
    this.#parser = mqttPacket.parser({ protocolVersion: version });
    this.#parser.on('packet', (packet) => this.#onPacket(packet));
    this.session = createSession(this);
  }

  get publishes(): IPublishPacket[] {
    return this.packets.filter((packet): packet is IPublishPacket => packet.cmd === 'publish');
  }

  get payloads(): string[] {
    return this.publishes.map(({ payload }) => payload.toString());
  }

  get stalled(): boolean {
    return this.#stalled;
  }

  /** Stops or starts reading. */
  set stalled(stalled: boolean) {
    this.#stalled = stalled;
    if (stalled) return;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#waitingBytes = 0;
    for (const { chunk, written } of waiting) {
      // Copy: parsed packets reference their input, and the output buffer is reused.
      this.#parser.parse(Buffer.from(chunk));
      written();
    }
    this.session.onDrain();
  }

  /** Acknowledges pending messages and enables automatic acknowledgement. */
  resumeAcknowledging(): void {
    this.acknowledges = true;
    this.acknowledge();
  }

  /** Acknowledges up to `count` pending messages as one input chunk. */
  acknowledge(count = Number.POSITIVE_INFINITY): void {
    for (let done = 0; done < count; done++) {
      const packet = this.#unacknowledged.shift();
      if (packet === undefined) break;
      const packetId = packet.messageId!;
      if (packet.qos === 1) this.session.puback(packetId);
      else this.session.pubrec(packetId, 0);
    }
    this.session.afterInput(this.#clock);
  }

  get unacknowledgedCount(): number {
    return this.#unacknowledged.length;
  }

  get writableLength(): number {
    return this.#waitingBytes;
  }

  write(chunk: Buffer, written = () => {}): boolean {
    if (this.#stalled) {
      this.#waiting.push({ chunk, written });
      this.#waitingBytes += chunk.length;
      this.waitingMax = Math.max(this.waitingMax, this.#waitingBytes);
      return false;
    }
    // Deferred, because a real acknowledgement never arrives during a write.
    const copy = Buffer.from(chunk);
    setImmediate(() => {
      this.#parser.parse(copy);
      written();
    });
    return true;
  }

  cork(): void {}
  uncork(): void {}

  #onPacket(packet: Packet): void {
    this.packets.push(packet);
    if (packet.cmd === 'pubrel') this.session.pubcomp(packet.messageId!);
    if (packet.cmd !== 'publish' || packet.qos === 0) return;
    this.#unacknowledged.push(packet);
    if (this.acknowledges) this.acknowledge();
  }
}

export class DeliveryFixture {
  readonly hub = new FakeHub();
  readonly counters = newCounters();
  readonly settings = { ...DEFAULT_OPTIONS };
  readonly dispatchers: Dispatchers;
  readonly #queue = new FlushQueue((flush) => setImmediate(flush));
  readonly #buffers = new OutputBuffers();
  readonly newReader: () => DeliveryReader;
  readonly #record = new PublishRecordWriter();
  readonly #order = new PublishOrder(this.hub);
  readonly #lastPartitions = new Map<string | undefined, FakePartition>();

  constructor(followBytesMax = 64 * 1024) {
    const tree = new SubscriptionTree<SessionSubscription>();
    const topics = new RecordTopics(new MatchCache<Session>(tree));
    const { hub, counters } = this;
    // Otherwise every scope is everything.
    hub.mapping.redirects.addMark(ALL_TOPICS, 'listed');
    this.newReader = () => new DeliveryReader({ cursor: hub.cursor(), clock: hub.clock, topics });
    this.dispatchers = new Dispatchers({
      settings: this.settings,
      hub,
      tree,
      topics,
      createReader: this.newReader,
      order: this.#order,
      qos0LagMaxMs: () => QOS0_LAG_MAX_MS,
      counters,
      mappings: NO_MAPPINGS,
      followBytesMax,
    });
  }

  /** Creates a subscribed client with automatic acknowledgement disabled. */
  holdingClient(
    clientId: string,
    filter: string,
    { qos, ...options }: ClientOptions & { readonly qos: QoS },
  ): FakeClient {
    const client = this.client(clientId, options);
    client.acknowledges = false;
    this.subscribe(client, filter, { qos });
    return client;
  }

  client(clientId: string, options: ClientOptions = {}): FakeClient {
    const { hub, counters } = this;
    const version = options.version ?? 5;
    const client = new FakeClient(
      (sink) =>
        new Session({
          clientId,
          version,
          principal: { name: clientId, listener: 'test', remoteAddress: '' },
          access: hub.access,
          log: hub.log,
          outcomes: new Outcomes(hub, counters, DEFAULT_OPTIONS),
          output: new Output(sink, this.#buffers, this.#queue),
          counters,
          inflightMax: options.inflightMax ?? 1000,
          packetBytesMax: options.packetBytesMax ?? Number.MAX_SAFE_INTEGER,
          outputBytesMax: OUTPUT_BYTES_MAX,
          topicAliasMaximum: options.topicAliasMaximum ?? 0,
        }),
      version,
      hub.clock,
    );
    const { session } = client;
    session.lag = this.dispatchers.createLag(session);
    return client;
  }

  subscribe(client: FakeClient, filter: string, options: Partial<Subscription<Session>> = {}): void {
    this.dispatchers.subscribe([
      {
        subscriber: client.session,
        filter,
        qos: 2,
        noLocal: false,
        retainAsPublished: false,
        identifier: 0,
        ...options,
      },
    ]);
  }

  unsubscribe(client: FakeClient, filter: string): boolean {
    return this.dispatchers.unsubscribe(client.session, [filter])[0]!;
  }

  partition(kafkaTopic: string, index = 0): FakePartition {
    return this.hub.topics.getOrCreate(kafkaTopic).partitions[index] as FakePartition;
  }

  /** Appends the record that an MQTT PUBLISH would produce. */
  publish(
    kafkaTopic: string,
    mqttTopic: string,
    payload: string | Buffer,
    options: { qos?: QoS; clientId?: string; retain?: boolean; partition?: number } = {},
  ): void {
    const record = this.#record;
    const bytes = Buffer.from(payload);
    record.key = Buffer.from(mqttTopic);
    record.timestampMs = this.hub.clock.now();
    record.payload = bytes;
    record.payloadEnd = bytes.length;
    record.attributes = encodeAttributes({
      topic: record.key,
      clientId: Buffer.from(options.clientId ?? 'publisher'),
      qos: options.qos ?? 1,
      retain: options.retain ?? false,
      packetId: 0,
    });
    const partition = this.partition(kafkaTopic, options.partition);
    const previous = this.#lastPartitions.get(options.clientId);
    this.#lastPartitions.set(options.clientId, partition);
    if (partition !== previous) this.hub.arrivals.advance();
    void partition.publish(record.fill);
  }
}
