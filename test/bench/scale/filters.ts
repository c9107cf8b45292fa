// Cost by MQTT filter count: publishing to one topic, publishing to unique topics (no match cache hits), and
// subscribing.
import { type Curve, count, type Fixture } from './curve.ts';
import { MeasuredHub } from './measured-hub.ts';
import { MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';

const HOLDERS = 10;
const MESSAGES = 20_000;
const MESSAGE_BYTES = 64;
const IN_FLIGHT = 500;
const SUBSCRIPTIONS = 1000;

interface FiltersFixture extends Fixture {
  readonly hub: MeasuredHub;
  readonly publisher: MqttConnection;
  readonly subscriber: MqttConnection;
  /** Next unused topic number. */
  nextTopic: number;
}

async function openFilters(filters: number, directory: string): Promise<FiltersFixture> {
  const hub = await MeasuredHub.start(directory);
  const port = hub.mqttPort;
  const holders = await Promise.all(
    Array.from({ length: HOLDERS }, (_, index) => MqttConnection.open(port, { clientId: `holder-${index}` })),
  );
  for (const [index, holder] of holders.entries()) {
    const assigned = Array.from({ length: filters }, (_, filter) => filter).filter(
      (filter) => filter % HOLDERS === index,
    );
    await holder.subscribe(assigned.map((filter) => `plant/${filter % 1000}/+/of/${filter}`));
  }
  const publisher = await MqttConnection.open(port, { clientId: 'publisher' });
  const subscriber = await MqttConnection.open(port, { clientId: 'subscriber' });
  await subscriber.subscribe(['plant/#']);
  const close = async (): Promise<void> => {
    for (const connection of [...holders, publisher, subscriber]) connection.close();
    await hub.close();
  };
  return { hub, publisher, subscriber, nextTopic: 0, close };
}

function publish(fixture: FiltersFixture, topicOf: (index: number) => string): () => Promise<number> {
  const publishes = publishesOf(MESSAGES, topicOf, MESSAGE_BYTES);
  return async () => {
    const clients = { publishers: [fixture.publisher], subscribers: [fixture.subscriber] };
    await publishAll(clients, publishes, IN_FLIGHT);
    return MESSAGES;
  };
}

async function subscribeAndUnsubscribe({ subscriber }: FiltersFixture): Promise<number> {
  for (let number = 0; number < SUBSCRIPTIONS; number++) {
    const filter = `plant/${number}/+/of/nobody`;
    await subscriber.subscribe([filter]);
    await subscriber.unsubscribe(filter);
  }
  return SUBSCRIPTIONS;
}

export const filterCount: Curve<FiltersFixture> = {
  name: 'filters',
  title: 'MQTT filters',
  axis: { label: 'filters that do not match', format: count },
  points: [1, 10, 100, 1000, 10_000, 100_000],
  figures: [
    {
      name: 'publish and deliver, one topic',
      unit: 'message',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(publish(fixture, () => 'plant/7/line/of/work')),
    },
    {
      name: 'publish and deliver, unique topics',
      unit: 'message',
      expectation: 'flat',
      measure: (fixture) => {
        const first = fixture.nextTopic;
        fixture.nextTopic += MESSAGES;
        return fixture.hub.sample(
          publish(fixture, (index) => `plant/${index % 1000}/line/of/work-${first + index}`),
        );
      },
    },
    {
      name: 'subscribe and unsubscribe',
      unit: 'pair',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(() => subscribeAndUnsubscribe(fixture)),
    },
  ],
  open: openFilters,
};
