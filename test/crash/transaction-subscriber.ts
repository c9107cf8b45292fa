// An in-process MQTT subscriber to `#` that uses the real dispatchers and session, without a socket.

import { NO_MAPPINGS } from '../../protocols/mapping/mappings.ts';
import { newCounters } from '../../protocols/mqtt/counters.ts';
import { DeliveryReader } from '../../protocols/mqtt/delivery/backlog/record-reader.ts';
import { Dispatchers } from '../../protocols/mqtt/delivery/dispatch/dispatchers.ts';
import { PublishOrder } from '../../protocols/mqtt/delivery/order/publish-order.ts';
import { DEFAULT_OPTIONS } from '../../protocols/mqtt/options.ts';
import { Session, type SessionSubscription } from '../../protocols/mqtt/sessions/live/session.ts';
import { Outcomes } from '../../protocols/mqtt/sessions/outcomes/outcomes.ts';
import { MatchCache } from '../../protocols/mqtt/sessions/subscriptions/deliveries.ts';
import { RecordTopics } from '../../protocols/mqtt/sessions/subscriptions/record-topic.ts';
import { SubscriptionTree } from '../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import { FlushQueue, Output, OutputBuffers } from '../../protocols/mqtt/wire/output/output.ts';
import type { Hub, Partition } from '../../protocols/port/index.ts';
import { FakeClient } from '../protocols/mqtt/delivery/dispatch/delivery-fixture.ts';

const BYTES_MAX = 64 * 1024;

/** @param from the start offset for each partition */
export function subscribeToAll(hub: Hub, from: ReadonlyMap<Partition, number>): FakeClient {
  const tree = new SubscriptionTree<SessionSubscription>();
  const counters = newCounters();
  const topics = new RecordTopics(new MatchCache<Session>(tree));
  const newReader = (): DeliveryReader =>
    new DeliveryReader({ cursor: hub.cursor(), clock: hub.clock, topics });
  const dispatchers = new Dispatchers({
    settings: DEFAULT_OPTIONS,
    hub,
    counters,
    mappings: NO_MAPPINGS,
    followBytesMax: BYTES_MAX,
    tree,
    topics,
    createReader: newReader,
    order: new PublishOrder(hub),
    qos0LagMaxMs: () => 0,
  });
  const queue = new FlushQueue((flush) => setImmediate(flush));
  const client = new FakeClient(
    (sink) =>
      new Session({
        clientId: 'subscriber',
        version: 5,
        counters,
        access: hub.access,
        log: hub.log,
        principal: { name: 'subscriber', listener: 'mqtt', remoteAddress: '127.0.0.1' },
        outcomes: new Outcomes(hub, counters, DEFAULT_OPTIONS),
        output: new Output(sink, new OutputBuffers(), queue),
        inflightMax: 100,
        packetBytesMax: BYTES_MAX,
        outputBytesMax: BYTES_MAX,
        topicAliasMaximum: 0,
      }),
    5,
    hub.clock,
  );
  client.session.lag = dispatchers.createLag(client.session);
  dispatchers.subscribe([
    {
      subscriber: client.session,
      filter: '#',
      qos: 0,
      noLocal: false,
      retainAsPublished: false,
      identifier: 0,
      from,
    },
  ]);
  return client;
}
