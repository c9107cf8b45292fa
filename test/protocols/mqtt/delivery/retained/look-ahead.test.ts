import { expect, it } from 'vitest';
import { RetainedTailer } from '../../../../../protocols/mqtt/delivery/retained/tailer.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';

it('retains a message below an open transaction if look-ahead overtakes the main tailer', async () => {
  const hub = new FakeHub();
  const [partition] = hub.topics.getOrCreate('t').partitions;
  for (let count = 0; count < 2; count++) await hub.produce('t', { value: 'mqtt.retain' });
  partition.markedEnd = 2;
  Object.defineProperty(partition, 'lastStableOffset', { value: 1 });
  const followers = [];
  const written: string[] = [];
  const tailer = new RetainedTailer(partition, partition, 0, {
    hub: {
      follow(_partition, options) {
        followers.push(options);
        return { close() {} };
      },
    },
    cursor: hub.cursor(),
    visibilityOf: () => 'lastStable',
    retainedFrom: () => undefined,
    changeOf: ({ offset }) => ({ topic: `t/${offset}`, value: Buffer.from('on') }),
    write: async (changes) => void written.push(...changes.map(({ topic }) => topic)),
    onBehind() {},
    onMoved() {},
  });
  const [main, lookAhead] = followers;
  await lookAhead.onRange(partition.rangeFrom(lookAhead.fromOffset, 1 << 20));
  await main.onRange(partition.rangeFrom(0, 1));
  tailer.close();
  expect(written).toEqual(['t/0', 't/1']);
});
