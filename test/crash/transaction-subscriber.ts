// An in-process MQTT subscriber to `#` that uses the real dispatchers and session, without a socket.

import { NO_MAPPINGS } from '../../protocols/mapping/mappings.ts';
import { newCounters } from '../../protocols/mqtt/counters.ts';
import { Dispatchers } from '../../protocols/mqtt/delivery/dispatchers.ts';
import { DEFAULT_OPTIONS } from '../../protocols/mqtt/options.ts';
import { PublishOrder } from '../../protocols/mqtt/order/publish-order.ts';
import { Outcomes } from '../../protocols/mqtt/outcomes/outcomes.ts';
import { FlushQueue, Output, OutputBuffers } from '../../protocols/mqtt/output/output.ts';
import { RecordReader } from '../../protocols/mqtt/reader/record-reader.ts';
import { Session, type SessionSubscription } from '../../protocols/mqtt/session/session.ts';
import { MatchCache } from '../../protocols/mqtt/subscriptions/deliveries.ts';
import { RecordTopics } from '../../protocols/mqtt/subscriptions/record-topic.ts';
import { SubscriptionTree } from '../../protocols/mqtt/subscriptions/subscription-tree.ts';
import type { Hub, Partition } from '../../protocols/port/index.ts';
import { FakeClient } from '../protocols/mqtt/delivery/delivery-fixture.ts';

const BYTES_MAX = 64 * 1024;

/** @param from the start offset for each partition */
export function subscribeToAll(hub: Hub, from: ReadonlyMap<Partition, number>): FakeClient {
  const tree = new SubscriptionTree<SessionSubscription>();
  const counters = newCounters();
  const topics = new RecordTopics(new MatchCache<Session>(tree));
  const newReader = (): RecordReader => new RecordReader({ cursor: hub.cursor(), clock: hub.clock, topics });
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
