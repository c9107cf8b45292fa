import { expect, test } from 'vitest';
import { eventually } from '../../helpers/wait.ts';
import { type Fleet, MODES, openFleet, PASSWORD, startFleet } from '../customers/fixture.ts';
import { kafkaOf } from './fixture.ts';

async function send(fleet: Fleet, partition: number, names: string[]): Promise<void> {
  const producer = kafkaOf(fleet.nodes[0]).producer();
  await producer.connect();
  const messages = names.map((name) => ({ partition, key: `readings/${name}`, value: '1' }));
  await producer.send({ topic: 'readings', messages });
  await producer.disconnect();
}

const expectLag = ({ nodes }: Fleet, lag: number, uncommittedRecords: number) =>
  eventually(async () => {
    const headers = { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}` };
    const response = await fetch(`${nodes[0].adminUrl}/api/v1/consumers/kafka/app`, { headers });
    expect(await response.json()).toMatchObject({ lag, uncommittedRecords });
  });

test.for(MODES)(
  "lag leaves out the erased records at a partition's end (%s)",
  { timeout: 120_000 },
  async (mode) => {
    let fleet = await startFleet(mode);
    const admin = kafkaOf(fleet.nodes[0]).admin();
    await admin.connect();
    await admin.createPartitions({ topicPartitions: [{ topic: 'readings', count: 2 }] });
    await fleet.cluster?.settled();
    await send(fleet, 0, ['a-1', 'a-10', 'b-1']);
    for (let batch = 0; batch < 3; batch++) await send(fleet, 0, Array(100).fill('a-1'));
    await send(fleet, 1, ['a-1', 'a-1']);
    await admin.setOffsets({
      groupId: 'app',
      topic: 'readings',
      partitions: [{ partition: 0, offset: '2' }],
    });
    await admin.disconnect();
    await expectLag(fleet, 301, 2);

    expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
    // The record of b-1 is still unread.
    await expectLag(fleet, 301, 0);
    expect(await fleet.polylog('devices erase b-1 --yes')).toMatchObject({ exitCode: 0 });
    await expectLag(fleet, 0, 0);

    if (fleet.cluster === undefined) {
      await fleet.stop();
      fleet = await openFleet(mode, { directory: fleet.directory });
    } else {
      for (const nodeId of [1, 2, 3]) {
        await fleet.cluster.node(nodeId).stop();
        await fleet.cluster.start(nodeId);
        await fleet.cluster.settled();
      }
      fleet = { ...fleet, nodes: fleet.cluster.nodes };
    }
    for (const partition of [0, 1]) await send(fleet, partition, ['a-10']);
    await expectLag(fleet, 1, 1);
  },
);
