import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { SessionStore } from '../../../../../protocols/mqtt/sessions/persistence/session-store.ts';
import { SESSIONS_TOPIC } from '../../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';

const FIXTURE = new URL('../../../../fixtures/session-checkpoint-1.txt', import.meta.url);

it("reads a stored session's cursors from its shared checkpoint, exceptions and overrides", async () => {
  const hub = new FakeHub();
  const { partitions } = hub.stateLog(SESSIONS_TOPIC);
  for (const line of readFileSync(FIXTURE, 'utf8').trim().split('\n')) {
    const [key, value] = line.split(' ').map((text) => Buffer.from(text, 'hex'));
    partitions[hub.partitionFor(Buffer.from('device'), partitions.length)]!.push({
      key: key!,
      value: value!,
    });
  }
  const topicId = '00000000-0000-4000-8000-000000000000';
  expect(await (await SessionStore.open(hub)).peek('device')).toMatchObject({
    subscriptions: [{ filter: 'cmd/#', qos: 1 }],
    cursors: [1000, 200, 300].map((offset, partition) => ({ topicId, partition, offset })),
  });
});
