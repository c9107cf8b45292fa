// Cost by the number of offline MQTT sessions: publishing, resuming a session, and restarting.
import { type Curve, count, type Fixture } from './curve.ts';
import { MeasuredHub } from './measured-hub.ts';
import { inParallel, MqttConnection, publishAll, publishesOf } from './mqtt-work.ts';

const STORED_AT_ONCE = 200;
const EXPIRY_SECONDS = 86_400;
/** Number of sessions that reconnect. They have no pending messages. */
const RETURNING = 50;
const RECONNECTS = 300;
const RECONNECT_CONCURRENCY = 10;
const MESSAGES = 20_000;
const MESSAGE_BYTES = 64;
const IN_FLIGHT = 500;

interface SessionsFixture extends Fixture {
  readonly hub: MeasuredHub;
}

async function openSessions(sessions: number, directory: string): Promise<SessionsFixture> {
  const hub = await MeasuredHub.start(directory);
  await inParallel(sessions, STORED_AT_ONCE, (index) =>
    storeSession(hub.mqttPort, `stored-${index}`, index, [`commands/${index}/#`, 'fleet/#']),
  );
  await inParallel(RETURNING, RETURNING, (index) =>
    storeSession(hub.mqttPort, `returning-${index}`, index, [`returning/${index}/#`]),
  );
  return { hub, close: () => hub.close() };
}

async function storeSession(
  port: number,
  clientId: string,
  number: number,
  filters: readonly string[],
): Promise<void> {
  const connection = await MqttConnection.open(port, { clientId, number, expirySeconds: EXPIRY_SECONDS });
  await connection.subscribe(filters);
  await connection.disconnect();
}

async function publish({ hub }: SessionsFixture, topic: string): Promise<() => Promise<number>> {
  const publisher = await MqttConnection.open(hub.mqttPort, { clientId: 'publisher' });
  const subscriber = await MqttConnection.open(hub.mqttPort, { clientId: 'subscriber' });
  await subscriber.subscribe([topic]);
  const publishes = publishesOf(MESSAGES, () => topic, MESSAGE_BYTES);
  return async () => {
    await publishAll({ publishers: [publisher], subscribers: [subscriber] }, publishes, IN_FLIGHT);
    publisher.close();
    subscriber.close();
    return MESSAGES;
  };
}

async function reconnect({ hub }: SessionsFixture): Promise<number> {
  await inParallel(RECONNECTS, RECONNECT_CONCURRENCY, async (index) => {
    const connection = await MqttConnection.open(hub.mqttPort, {
      ...{ clientId: `returning-${index % RETURNING}`, number: index },
      ...{ resumesSession: true, expirySeconds: EXPIRY_SECONDS },
    });
    await connection.disconnect();
  });
  return RECONNECTS;
}

export const storedSessions: Curve<SessionsFixture> = {
  name: 'sessions',
  title: 'Stored MQTT sessions',
  axis: { label: 'offline sessions', format: count },
  points: [1, 10, 100, 1000, 10_000, 100_000],
  figures: [
    {
      name: 'publish, no offline subscriber',
      unit: 'message',
      expectation: 'flat',
      measure: async (fixture) => fixture.hub.sample(await publish(fixture, 'live/topic')),
    },
    {
      name: 'resume and disconnect',
      unit: 'reconnect',
      expectation: 'flat',
      measure: (fixture) => fixture.hub.sample(() => reconnect(fixture)),
    },
    {
      name: 'publish, all sessions subscribed',
      unit: 'message',
      expectation: 'flat',
      measure: async (fixture) => fixture.hub.sample(await publish(fixture, 'fleet/topic')),
    },
    {
      name: 'clean restart',
      unit: 'start',
      expectation: 'start-up reads every stored session',
      isCold: true,
      measure: ({ hub }) => hub.restart('stopped'),
    },
  ],
  open: openSessions,
};
