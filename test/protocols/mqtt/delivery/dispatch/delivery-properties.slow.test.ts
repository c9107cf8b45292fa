// Compares deliveries with the reference model while clients subscribe, unsubscribe, acknowledge late and reconnect.
import * as fc from 'fast-check';
import type { IPublishPacket } from 'mqtt-packet';
import { expect, it } from 'vitest';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { turns } from '../../../../helpers/turns.ts';
import type { Serving } from '../../front-end-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import type { Expected, ModelRecord, ModelSubscription, QoS } from './delivery-model.ts';
import { ModelClient } from './delivery-model.ts';

const RUNS = 15;
const CLIENTS = 3;
const MEMBERS = 2;
const SHARED = '$share/group/jobs/#';

/** The first delivery of a record to a client. */
type Delivery = Expected & { readonly topic: string; readonly payload: string };

/** A conforming client that acknowledges only on request. */
class Client {
  readonly model: ModelClient;
  readonly deliveries: Delivery[] = [];
  readonly #seen = new Set<string>();
  /** IDs of received QoS 2 messages awaiting PUBREL. */
  readonly #awaitingPubrel = new Set<number>();
  #connection: RawMqtt | undefined;
  #processedCount = 0;
  #unacknowledged: IPublishPacket[] = [];
  readonly duplicates: string[] = [];
  readonly #receiveMaximum: number;

  constructor(clientId: string, receiveMaximum: number) {
    this.model = new ModelClient(clientId);
    this.#receiveMaximum = receiveMaximum;
  }

  get isConnected(): boolean {
    return this.#connection !== undefined;
  }

  async connect(broker: Serving, step: number): Promise<void> {
    this.#connection = await broker.client(5, {
      clientId: this.model.clientId,
      clean: false,
      properties: { sessionExpiryInterval: 3600, receiveMaximum: this.#receiveMaximum },
    });
    this.#processedCount = 1;
    const absence = this.model.absences.at(-1);
    if (absence !== undefined) absence.to = step;
  }

  /** Closes the connection, with or without DISCONNECT, and processes the remaining packets. */
  async leave(step: number, isAbrupt: boolean): Promise<void> {
    const connection = this.#connection as RawMqtt;
    if (isAbrupt) connection.socket.end();
    else connection.send({ cmd: 'disconnect' });
    await connection.until(() => connection.ended);
    this.#processPackets();
    this.#unacknowledged = [];
    this.#connection = undefined;
    this.model.absences.push({ from: step, to: Number.POSITIVE_INFINITY });
  }

  async subscribe(subscription: ModelSubscription): Promise<void> {
    const { filter, qos, noLocal, retainAsPublished, identifier } = subscription;
    const isShared = filter.startsWith('$share/');
    await this.#request(
      {
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [
          { topic: filter, qos, nl: noLocal && !isShared, rap: retainAsPublished, rh: isShared ? 0 : 2 },
        ],
        ...(identifier > 0 ? { properties: { subscriptionIdentifier: identifier } } : {}),
      },
      'suback',
    );
    this.model.subscriptions.push(subscription);
  }

  async unsubscribe(subscription: ModelSubscription, step: number): Promise<void> {
    await this.#request(
      { cmd: 'unsubscribe', messageId: 1, unsubscriptions: [subscription.filter] },
      'unsuback',
    );
    subscription.to = step;
  }

  async publish({ topic, payload, qos, retain }: ModelRecord): Promise<void> {
    const packet = { cmd: 'publish', topic, payload, qos, retain, dup: false } as const;
    if (qos === 0) await this.#request(packet, undefined);
    else await this.#request({ ...packet, messageId: 1 }, qos === 1 ? 'puback' : 'pubcomp');
  }

  /** Acknowledges up to `count` pending messages. */
  acknowledge(count: number): void {
    this.#processPackets();
    for (const { qos, messageId } of this.#unacknowledged.splice(0, count)) {
      this.#connection?.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId: messageId! });
    }
  }

  /** Acknowledges messages until three consecutive pings bring no more. */
  async drain(): Promise<void> {
    for (let quiet = 0; quiet < 3;) {
      this.acknowledge(Number.POSITIVE_INFINITY);
      const before = this.#connection?.received.length ?? 0;
      await this.#request({ cmd: 'pingreq' }, 'pingresp');
      await turns(10);
      const after = this.#connection?.received.length ?? 0;
      quiet = after - before <= 1 ? quiet + 1 : 0;
    }
  }

  async #request(packet: Parameters<RawMqtt['encode']>[0], response: string | undefined): Promise<void> {
    const connection = this.#connection as RawMqtt;
    const from = connection.received.length;
    connection.send(packet);
    if (response === undefined) {
      connection.send({ cmd: 'pingreq' });
      await this.#waitForResponse(connection, from, 'pingresp');
      return;
    }
    if (response === 'pubcomp') {
      await this.#waitForResponse(connection, from, 'pubrec');
      connection.send({ cmd: 'pubrel', messageId: 1 });
    }
    await this.#waitForResponse(connection, from, response);
    this.#processPackets();
  }

  async #waitForResponse(connection: RawMqtt, from: number, response: string): Promise<void> {
    await connection.until(
      () => connection.ended || connection.received.slice(from).some(({ cmd }) => cmd === response),
    );
    if (connection.ended) throw new Error(`connection closed while waiting for ${response}`);
  }

  #processPackets(): void {
    const connection = this.#connection as RawMqtt;
    while (this.#processedCount < connection.received.length) {
      const packet = connection.received[this.#processedCount++]!;
      if (packet.cmd === 'pubrel') {
        this.#awaitingPubrel.delete(packet.messageId!);
        connection.send({ cmd: 'pubcomp', messageId: packet.messageId! });
      }
      if (packet.cmd === 'publish') this.#onPublish(packet);
    }
  }

  #onPublish(packet: IPublishPacket): void {
    const { topic, qos, retain, messageId, dup } = packet;
    const payload = packet.payload.toString();
    if (qos > 0) this.#unacknowledged.push(packet);
    if (qos === 2) {
      if (this.#awaitingPubrel.has(messageId!)) return;
      this.#awaitingPubrel.add(messageId!);
    }
    if (this.#seen.has(payload)) {
      if (!(qos === 1 && dup)) this.duplicates.push(payload);
      return;
    }
    this.#seen.add(payload);
    const given = packet.properties?.subscriptionIdentifier ?? [];
    const identifiers = [given].flat().sort((left, right) => left - right);
    this.deliveries.push({ topic, payload, qos, retain, identifiers });
  }
}

const level = fc.constantFrom('a', 'b', 'c');
const topic = fc.array(level, { minLength: 1, maxLength: 3 }).map((levels) => levels.join('/'));
const filter = fc
  .tuple(fc.array(fc.constantFrom('a', 'b', 'c', '+'), { minLength: 1, maxLength: 3 }), fc.boolean())
  .map(([levels, isOpen]) => (isOpen ? [...levels.slice(0, 2), '#'] : levels).join('/'));
const qos = fc.constantFrom<QoS>(0, 1, 2);
const client = fc.nat(CLIENTS - 1);
const member = fc.nat(MEMBERS - 1);
const options = fc.record({
  qos,
  noLocal: fc.boolean(),
  retainAsPublished: fc.boolean(),
  identifier: fc.constantFrom(0, 1, 2, 3),
});

const step = fc.oneof(
  {
    weight: 10,
    arbitrary: fc.record({ do: fc.constant('publish' as const), client, topic, qos, retain: fc.boolean() }),
  },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('job' as const), qos }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('subscribe' as const), client, filter, options }) },
  { weight: 1, arbitrary: fc.record({ do: fc.constant('unsubscribe' as const), client, which: fc.nat(3) }) },
  { weight: 4, arbitrary: fc.record({ do: fc.constant('acknowledge' as const), client, count: fc.nat(4) }) },
  {
    weight: 2,
    arbitrary: fc.record({ do: fc.constant('toggleConnection' as const), client, isAbrupt: fc.boolean() }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      do: fc.constant('toggleMemberConnection' as const),
      member,
      isAbrupt: fc.boolean(),
    }),
  },
  {
    weight: 1,
    arbitrary: fc.record({ do: fc.constant('acknowledgeMember' as const), member, count: fc.nat(4) }),
  },
);
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

class Simulation {
  readonly broker: Serving;
  readonly clients: readonly Client[];
  readonly members: readonly Client[];
  readonly publisher = new Client('publisher', 100);
  readonly records: ModelRecord[] = [];
  #step = 0;

  constructor(broker: Serving, receiveMaximums: readonly number[]) {
    this.broker = broker;
    this.clients = Array.from(
      { length: CLIENTS },
      (_, index) => new Client(`c${index}`, receiveMaximums[index]!),
    );
    this.members = Array.from(
      { length: MEMBERS },
      (_, index) => new Client(`m${index}`, receiveMaximums[index]!),
    );
  }

  async start(): Promise<void> {
    for (const device of [...this.clients, ...this.members, this.publisher])
      await device.connect(this.broker, 0);
    for (const device of this.members) await device.subscribe(this.#subscription(SHARED, MEMBER_OPTIONS));
  }

  async run(step: Step): Promise<void> {
    this.#step++;
    switch (step.do) {
      case 'publish':
        await this.#publish(this.clients[step.client]!, step.topic, step.qos, step.retain);
        return;
      case 'job':
        await this.#publish(this.publisher, 'jobs/x', step.qos, false);
        return;
      case 'subscribe':
        await this.#subscribe(this.clients[step.client]!, step.filter, step.options);
        return;
      case 'unsubscribe': {
        const device = this.clients[step.client]!;
        const active = device.model.subscriptions.filter(({ to }) => to === Number.POSITIVE_INFINITY);
        const chosen = active[step.which];
        if (device.isConnected && chosen !== undefined) await device.unsubscribe(chosen, this.#step);
        return;
      }
      case 'acknowledge':
        this.#acknowledge(this.clients[step.client]!, step.count);
        return;
      case 'acknowledgeMember':
        this.#acknowledge(this.members[step.member]!, step.count);
        return;
      case 'toggleConnection':
        await this.#toggleConnection(this.clients[step.client]!, step.isAbrupt);
        return;
      case 'toggleMemberConnection':
        await this.#toggleConnection(this.members[step.member]!, step.isAbrupt);
        return;
      default:
        step satisfies never;
    }
  }

  async end(): Promise<void> {
    const everybody = [...this.clients, ...this.members];
    for (const device of everybody) if (!device.isConnected) await device.connect(this.broker, ++this.#step);
    // An acknowledgement by one member can unblock delivery to another.
    for (let round = 0; round < 2; round++) for (const device of everybody) await device.drain();
  }

  async #publish(from: Client, topic: string, qos: QoS, retain: boolean): Promise<void> {
    const publisher = from.isConnected ? from : this.publisher;
    const { clientId } = publisher.model;
    const record = { step: this.#step, topic, payload: String(this.records.length), qos, retain, clientId };
    await publisher.publish(record);
    this.records.push(record);
  }

  async #subscribe(to: Client, filter: string, options: SubscriptionOptions): Promise<void> {
    const has = to.model.subscriptions.some(
      (subscription) => subscription.filter === filter && subscription.to > this.#step,
    );
    if (to.isConnected && !has) await to.subscribe(this.#subscription(filter, options));
  }

  #subscription(filter: string, options: SubscriptionOptions): ModelSubscription {
    return { filter, ...options, from: this.#step, to: Number.POSITIVE_INFINITY };
  }

  #acknowledge(device: Client, count: number): void {
    if (device.isConnected) device.acknowledge(count);
  }

  async #toggleConnection(device: Client, isAbrupt: boolean): Promise<void> {
    if (device.isConnected) await device.leave(this.#step, isAbrupt);
    else await device.connect(this.broker, this.#step);
  }
}

type SubscriptionOptions = Omit<ModelSubscription, 'filter' | 'from' | 'to'>;
const MEMBER_OPTIONS: SubscriptionOptions = {
  qos: 2,
  noLocal: false,
  retainAsPublished: false,
  identifier: 0,
};

function check({ clients, members, records }: Simulation): void {
  for (const { model, deliveries, duplicates } of clients) {
    expect(duplicates, `${model.clientId} duplicates`).toEqual([]);
    const byPayload = new Map(deliveries.map((delivery) => [delivery.payload, delivery]));
    for (const record of records) {
      const outcomes = model.expected(record);
      const delivery = byPayload.get(record.payload);
      const seen = delivery && {
        qos: delivery.qos,
        retain: delivery.retain,
        identifiers: delivery.identifiers,
      };
      expect(outcomes, `${model.clientId} ${JSON.stringify({ record, seen })}`).toContainEqual(seen);
    }
    expectInOrder(deliveries);
  }
  const shared = members.map(({ deliveries }) => new Set(deliveries.map(({ payload }) => payload)));
  for (const { topic, payload, qos } of records) {
    if (!topic.startsWith('jobs/')) continue;
    const count = shared.filter((deliveries) => deliveries.has(payload)).length;
    if (qos > 0) expect(count, `job ${payload}`).toBeGreaterThan(0);
    if (qos === 2) expect(count, `job ${payload}`).toBe(1);
  }
}

/** Checks per-partition order. In the fake hub, each first topic level maps to one partition. */
function expectInOrder(deliveries: readonly Delivery[]): void {
  const last = new Map<string, number>();
  for (const { topic, payload } of deliveries) {
    const [kafkaTopic] = topic.split('/') as [string];
    expect(Number(payload), `${topic} in order`).toBeGreaterThan(last.get(kafkaTopic) ?? -1);
    last.set(kafkaTopic, Number(payload));
  }
}

it('every client receives the messages the model predicts, in order', { timeout: 240_000 }, async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.constantFrom(1, 2, 5, 100), { minLength: CLIENTS, maxLength: CLIENTS }),
      fc.array(step, { minLength: 20, maxLength: 120, size: 'max' }),
      async (receiveMaximums, steps) => {
        const broker = await serve();
        const simulation = new Simulation(broker, receiveMaximums);
        try {
          await simulation.start();
          for (const action of steps) await simulation.run(action);
          await simulation.end();
          check(simulation);
        } finally {
          await broker.frontEnd.close();
        }
      },
    ),
    { numRuns: Number(process.env['POLYLOG_PROPERTY_RUNS'] ?? RUNS) },
  );
});
