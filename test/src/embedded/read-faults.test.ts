import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Consumer } from '../../../src/embedded/consumer.ts';
import type { ConsumeOptions } from '../../../src/embedded/types.ts';
import { toStorageError } from '../../../storage/index.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { FaultyFileSystem } from '../../helpers/faulty-file-system.ts';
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

/** Restarts a hub whose only partition holds one record, and cannot be opened while `fault.code` is set. */
async function restartWithoutDescriptors() {
  const directory = temporaryDirectory();
  const files = new FaultyFileSystem([directory]).process();
  const clock = new TestClock();
  const first = await openTestHub(directory, { clock, fileSystem: files });
  await append(await createPartition(first.hub, 't'), 'old');
  await first.close();
  const fault = { code: 'EMFILE' };
  const readdir = (path: string) =>
    fault.code !== '' && /\/topics\/t\/\w*0$/.test(path)
      ? Promise.reject(Object.assign(new Error(fault.code), fault))
      : files.readdir(path);
  const { hub } = await openTestHub(directory, { clock, fileSystem: { ...files, readdir } });
  const partition = hub.topics.get('t')!.partitions[0]!;
  function consume(options: ConsumeOptions) {
    const consumer = new Consumer(hub, 't', options);
    onTestFinished(() => consumer.close());
    return consumer[Symbol.asyncIterator]();
  }
  const retryOpening = (code = '') => {
    fault.code = code;
    clock.advance(1000);
    return untilTrue(() => !partition.isOpenErrorTransient);
  };
  return { hub, clock, partition, consume, retryOpening };
}

test('a consumer that starts during a lack of descriptors waits for the partition', async () => {
  const { partition, consume, retryOpening } = await restartWithoutDescriptors();
  expect(() => consume({ follow: false })).toThrow('could not be opened');
  const waiting = [{}, { from: new Date(0) }, { from: 1 }].map((options) => consume(options).next());
  const latest = consume({ from: 'latest' });
  await retryOpening();
  await append(partition, 'new');
  const results = await Promise.all([...waiting, latest.next()]);
  expect(results.map(({ value }) => String(value?.value))).toEqual(['old', 'old', 'new', 'new']);
});

test('a consumer stops waiting for a partition that turns out to be damaged', async () => {
  const { clock, consume, retryOpening } = await restartWithoutDescriptors();
  const failure = expect(consume({}).next()).rejects.toMatchObject({ code: 'storage' });
  await retryOpening('EIO');
  clock.advance(1000);
  await failure;
});

test('a consumer stops waiting for a partition whose topic is deleted', async () => {
  const { hub, consume } = await restartWithoutDescriptors();
  const failure = expect(consume({}).next()).rejects.toMatchObject({ code: 'not_found' });
  await hub.topics.delete('t');
  await failure;
});
