// One writer replaces and deletes a retained message. A new subscription never gets a version older than the last one
// that was acknowledged before it. Writes use QoS 2, because a late QoS 1 duplicate may replace a newer value.
import assert from 'node:assert/strict';
import { RoamingClient } from './client.ts';
import type { Environment } from './environment.ts';
import type { ClientSession } from './session.ts';

const TOPIC = 'status/device';

export async function retained(environment: Environment) {
  const { random } = environment;
  let lastVersion = 0;
  let acknowledged = { version: 0, isDeletion: true };
  let versionAtSubscribe = 0;
  let readVersion: number | undefined;
  let readCount = 0;

  await environment.createTopic('status', 1);
  const writer = await new RoamingClient(environment, 'status-writer').connect();
  const reader = new RoamingClient(environment, 'status-reader', {
    isClean: true,
    onConnect: (session) => void subscribe(session).catch(environment.fail),
    onMessage({ retain, payload }) {
      if (!retain) return;
      readVersion = Number(`${payload}`);
      readCount++;
      assert(
        readVersion >= versionAtSubscribe,
        `stale retained value: version ${readVersion} after ${versionAtSubscribe}`,
      );
    },
  });

  function subscribe(session: ClientSession): Promise<void> {
    versionAtSubscribe = acknowledged.version;
    readVersion = undefined;
    return session.subscribe(TOPIC, 0);
  }

  async function write(isDeletion: boolean): Promise<void> {
    const version = ++lastVersion;
    if (await writer.session.publish(TOPIC, isDeletion ? '' : `${version}`, 2, true))
      acknowledged = { version, isDeletion };
    else await environment.backOff(200);
  }

  return {
    writer,
    reader,
    write,
    subscribe,
    clients: [
      async () => (random.chance(0.5) ? write(random.chance(0.2)) : undefined),
      () => writer.roam(0.1),
      () => reader.roam(readVersion === undefined && !acknowledged.isDeletion ? 0.1 : 0.6),
    ],
    progress: () => readCount,
    async verify() {
      while (acknowledged.isDeletion) await write(false);
      for (const nodeId of environment.nodeIds) {
        await reader.move('disconnect', nodeId);
        await environment.until(() =>
          readVersion === undefined ? `missing retained value on node ${nodeId}` : undefined,
        );
        assert.equal(readVersion, acknowledged.version, 'a refused value was retained');
      }
      await Promise.all([writer.stop(), reader.stop()]);
    },
  };
}
