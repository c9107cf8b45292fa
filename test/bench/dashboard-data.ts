// Writes the data of a large hub directly, which is several times faster than connecting its clients.
// Run: node test/bench/dashboard-data.ts DIRECTORY TOPICS SESSIONS
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { SessionStore } from '../../protocols/mqtt/sessions/persistence/session-store.ts';
import { hubConfigText } from '../helpers/hub-process.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { inParallel } from './mqtt-work.ts';

const VALUE = Buffer.from('21.5');

/** Each topic gets one record. Each session is offline, subscribes to one topic, and predates all records. */
async function fillHub(directory: string, topics: number, sessions: number): Promise<void> {
  mkdirSync(directory);
  const { hub, stop } = await startSecureHub(hubConfigText(join(directory, 'data'), '', ['http']), {
    directory,
  });
  try {
    const store = await SessionStore.open(hub);
    await inParallel(sessions, 2000, (number) =>
      writeSession(store, number, `site-${number % topics}/${number}/#`),
    );
    await inParallel(topics, 200, async (number) => {
      const topic = await hub.topics.create({
        name: `site-${number}`,
        partitions: 1,
        replicationFactor: 1,
        config: {},
      });
      if ('error' in topic) throw new Error(topic.message);
      const result = await hub.publish(topic.partitions[0]!, (writer) => {
        writer.startRecord(Date.now(), VALUE, 0, -1, 0);
        writer.endRecord(VALUE, 0, VALUE.length, null);
      });
      if (result.refused !== undefined) throw new Error(result.message);
    });
  } finally {
    await stop();
  }
}

async function writeSession(store: SessionStore, number: number, filter: string): Promise<void> {
  const subscription = {
    filter,
    qos: 1 as const,
    noLocal: false,
    retainAsPublished: false,
    identifier: 0,
    starts: [],
  };
  const rejection = await store.write(`device-${number}`, {
    session: { sessionNumber: number, expirySeconds: 86_400, disconnectedAtMs: Date.now(), will: undefined },
    subscriptions: new Map([[0, [subscription]]]),
    delivery: { cursors: [], lastPacketId: 0, inFlight: [] },
  });
  if (rejection !== undefined) throw new Error(rejection.message);
}

// A slow stop keeps the directory locked after it resolves, so callers wait for this process to exit.
await fillHub(process.argv[2]!, Number(process.argv[3]), Number(process.argv[4]));
