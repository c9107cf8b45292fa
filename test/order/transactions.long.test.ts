import { expect, it, onTestFinished } from 'vitest';
import { oneNode, threeInProcess } from './sites.ts';

const PAIRS = 60;
const PARTITIONS = 3;

it.each([
  ['one node', oneNode],
  ['three nodes', threeInProcess],
])(
  'a record follows a transaction that was committed in another partition, on %s',
  { timeout: 120_000 },
  async (_name, open) => {
    const site = await open();
    onTestFinished(() => site.close());
    await site.createTopic('cmd', PARTITIONS);
    const valves = await Promise.all(
      [0, 1, 2].map(async (node) => (await site.connect(`valve-${node}`, node)).subscribe(['cmd/valve'])),
    );
    const transactional = await site.producer({ transactionalId: 'valves' });
    const plain = await site.producer({ idempotent: true });
    const sent: string[] = [];
    const command = (value: string, partition: number) => {
      sent.push(value);
      return { topic: 'cmd', messages: [{ key: 'cmd/valve', value, partition: partition % PARTITIONS }] };
    };
    for (let pair = 0; pair < PAIRS; pair++) {
      const transaction = await transactional.transaction();
      await transaction.send(command(`open ${pair}`, pair));
      await transaction.commit();
      await plain.send(command(`close ${pair}`, pair + 1));
    }
    for (const valve of valves)
      expect((await valve.take(sent.length)).map(({ payload }) => payload)).toEqual(sent);
  },
);
