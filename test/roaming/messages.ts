// A roaming publisher and roaming subscribers. Every acknowledged message arrives. Outside shared subscriptions, a
// QoS 2 message arrives once, so it was neither stored nor sent twice. A refused QoS 2 message never arrives.
import assert from 'node:assert/strict';
import { RoamingClient, startSubscriber } from './client.ts';
import type { Environment, RoamingFactory } from './environment.ts';

const IN_FLIGHT_MAX = 6;
const LEVELS = ['a', 'd'];

export async function startMessages(environment: Environment, topic: string, isShared: boolean) {
  const { random } = environment;
  const received = new Set<string>();
  const accepted: string[] = [];
  const refused: string[] = [];
  let publishCount = 0;

  function onPayload(payload: string): void {
    assert(isShared || !isExactlyOnce(payload) || !received.has(payload), `duplicate: ${payload}`);
    received.add(payload);
  }

  await environment.createTopic(topic, random.pick([1, 2]));
  const publisher = await new RoamingClient(environment, `${topic}-publisher`).connect();
  const subscribers = await Promise.all(
    isShared
      ? ([1, 2] as const).map((qos) =>
          startSubscriber(
            environment,
            `${topic}-member${qos}`,
            [`$share/workers/${topic}/#`, qos],
            onPayload,
          ),
        )
      : [startSubscriber(environment, `${topic}-subscriber`, [`${topic}/#`, 2], onPayload)],
  );

  async function publish(qos: 1 | 2, level = random.pick(LEVELS)): Promise<boolean> {
    const payload = `QoS ${qos} message ${publishCount++}`;
    const isAccepted = await publisher.session.publish(`${topic}/${level}`, payload, qos);
    (isAccepted ? accepted : refused).push(payload);
    return isAccepted;
  }

  async function publishSome(): Promise<void> {
    for (let count = random.below(3); count > 0 && publisher.session.inFlightCount < IN_FLIGHT_MAX; count--)
      void publish(random.chance(isShared ? 0.2 : 0.6) ? 2 : 1);
  }

  return {
    publisher,
    subscribers,
    publish,
    clients: [publishSome, ...(isShared ? [] : [publisher.roam]), ...subscribers.map(({ roam }) => roam)],
    progress: () => received.size,
    async verify(): Promise<void> {
      await environment.until(() =>
        publisher.session.inFlightCount > 0 ? 'a publish is unanswered' : undefined,
      );
      // These follow any duplicate in the log.
      for (const level of LEVELS) while (!(await publish(1, level))) await environment.backOff(500);
      await environment.until(() => {
        const missing = accepted.find((payload) => !received.has(payload));
        return missing && `lost: ${missing} of ${topic}`;
      });
      for (const payload of refused.filter(isExactlyOnce))
        assert(!received.has(payload), `refused but delivered: ${payload}`);
      await Promise.all([publisher, ...subscribers].map((client) => client.stop()));
    },
  };
}

const isExactlyOnce = (payload: string): boolean => payload.startsWith('QoS 2');

export const messages: RoamingFactory = (environment) => startMessages(environment, 'readings', false);
export const sharedMessages: RoamingFactory = (environment) => startMessages(environment, 'jobs', true);
