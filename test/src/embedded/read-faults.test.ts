import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Consumer } from '../../../src/embedded/consumer.ts';
import { toStorageError } from '../../../storage/index.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { append, createPartition, openTestHub, temporaryDirectory } from '../hub/hub-fixture.ts';

async function consumeWithFailingReads(code: string) {
  const clock = new TestClock();
  const { hub } = await openTestHub(temporaryDirectory(), { clock });
  const partition = await createPartition(hub, 't');
  await append(partition, 'kept');
  const read = vi.spyOn(partition.log!, 'readCached').mockImplementation(() => {
    throw toStorageError(Object.assign(new Error(code), { code }), 'reading');
  });
  const consumer = new Consumer(hub, 't', { from: 'earliest' });
  onTestFinished(() => consumer.close());
  return { clock, read, first: consumer[Symbol.asyncIterator]().next() };
}

test('a consumer continues after a lack of descriptors', async () => {
  const { clock, read, first } = await consumeWithFailingReads('EMFILE');
  await untilTrue(() => read.mock.calls.length > 0);
  await nextTurn();
  read.mockRestore();
  clock.advance(1000);
  expect((await first).value).toMatchObject({ offset: 0, value: Buffer.from('kept') });
});

test('a consumer reports a damaged disk', async () => {
  const { first } = await consumeWithFailingReads('EIO');
  await expect(first).rejects.toMatchObject({ code: 'storage' });
});
