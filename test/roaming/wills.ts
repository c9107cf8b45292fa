// Every connection of a roaming device has its own will. One that ends without DISCONNECT must publish it. Any other
// will needs one of the causes in docs/cluster/cluster.md#mqtt, and so does a connection that the server closes.
import assert from 'node:assert/strict';
import { REASON } from '../../protocols/mqtt/reason-codes.ts';
import { RoamingClient, startSubscriber } from './client.ts';
import { type ClientConnection, NEVER } from './connection.ts';
import type { Environment, RoamingFactory } from './environment.ts';

const TOPIC = 'wills/device';
/** How long a coordinator waits for the previous connection's node, and a node for a coordinator. */
const TAKEOVER_WAIT_MS = 1_000;
const COORDINATOR_WAIT_MS = 15_000;

export const wills: RoamingFactory = async (environment) => {
  const arrivalsMs = new Map<string, number>();
  await environment.createTopic('wills', 1);
  const watcher = await startSubscriber(environment, 'will-watcher', [TOPIC, 1], (name) => {
    if (!arrivalsMs.has(name)) arrivalsMs.set(name, environment.nowMs());
  });
  const devices = await Promise.all(
    [true, false].map((isClean) =>
      new RoamingClient(environment, isClean ? 'clean-device' : 'persistent-device', {
        isClean,
        willTopic: TOPIC,
      }).connect(),
    ),
  );
  return {
    clients: devices.map((device) => () => device.roam(0.2)),
    progress: () => arrivalsMs.size,
    async verify() {
      // The wills of these connections follow all earlier ones in the log.
      await Promise.all(devices.map((device) => device.move('close').then(() => device.stop())));
      const histories = devices.map(({ connections }) =>
        connections.filter(({ acceptedAtMs }) => acceptedAtMs < NEVER),
      );
      await environment.until(() => {
        const missing = histories
          .flat()
          .find(({ name, hasSentDisconnect }) => !hasSentDisconnect && !arrivalsMs.has(name));
        return missing && `missing will: ${missing.name}`;
      });
      await watcher.stop();
      for (const history of histories)
        for (const [index, connection] of history.entries()) {
          const arrivalMs = arrivalsMs.get(connection.name);
          if (arrivalMs === undefined) continue;
          const publishedByMs = Math.min(arrivalMs, history[index + 1]?.acceptedAtMs ?? NEVER);
          assert(hasCause(environment, connection, publishedByMs), `false will: ${connection.name}`);
        }
    },
  };
};

function hasCause({ outages }: Environment, connection: ClientConnection, publishedByMs: number): boolean {
  const { nodeId, openedAtMs, leftAtMs, closedAtMs, reasonCode } = connection;
  if (outages.wasLost(nodeId, openedAtMs, publishedByMs)) return true;
  if (reasonCode === REASON.SERVER_SHUTTING_DOWN) return true;
  const isClosedSilently = reasonCode === undefined && Number.isFinite(closedAtMs) && closedAtMs <= leftAtMs;
  if (isClosedSilently && closedAtMs - openedAtMs >= COORDINATOR_WAIT_MS) return true;
  if (publishedByMs < leftAtMs) return false;
  if (!connection.hasSentDisconnect) return true;
  // The next connection took over before the DISCONNECT was read or committed.
  return (
    reasonCode === REASON.SESSION_TAKEN_OVER ||
    publishedByMs - leftAtMs >= TAKEOVER_WAIT_MS ||
    outages.wasEvicted(nodeId, leftAtMs, publishedByMs)
  );
}
