// Topics whose names differ only in case, in the store and in the offline tools.

import { describe, expect, it } from 'vitest';
import { findInspectionTarget } from '../../../storage/inspect/targets.ts';
import { findTopicsOnDisk } from '../../../storage/inspect/topics.ts';
import type { LogStore } from '../../../storage/log-store.ts';
import type { PartitionLog } from '../../../storage/partition/partition-log.ts';
import { FaultyFileSystem, seededRandom } from '../../helpers/faulty-file-system.ts';
import {
  append,
  MemoryIndex,
  openStore,
  PARTITION,
  readAll,
  record,
  valuesOf,
} from '../../helpers/store-fixture.ts';

class Disk {
  readonly files = new FaultyFileSystem(['/']);
  store!: LogStore;
  #logIds = 0;

  static async withTopics(topics: readonly string[], ignoresCase = true): Promise<Disk> {
    const disk = new Disk();
    disk.files.ignoresCase = ignoresCase;
    await disk.start();
    await Promise.all(topics.map((topic) => disk.create(topic)));
    return disk;
  }

  async start(): Promise<void> {
    const fileSystem = this.files.process();
    this.store = (await openStore({ directory: '/data', fileSystem, index: new MemoryIndex() })).store;
  }

  async crash(): Promise<void> {
    this.files.crash('nothing', seededRandom(1));
    await this.start();
  }

  /** Creates a topic with its own name as the only record. */
  async create(topic: string): Promise<void> {
    await append(await this.#open(topic), [record(topic)]).flushed;
  }

  async read(topic: string): Promise<unknown> {
    return valuesOf(await readAll(await this.#open(topic)));
  }

  delete(topic: string): Promise<void> {
    return this.store.deleteTopic(topic, idOf(topic));
  }

  get directories(): string[] {
    return this.files.paths().flatMap((path) => /^\/data\/topics\/([^/]+)$/.exec(path)?.[1] ?? []);
  }

  async #open(topic: string): Promise<PartitionLog> {
    const topicId = idOf(topic);
    const leaderEpoch = 1 + (await this.store.diskLeaderEpoch(topic, topicId, 0));
    return this.store.openPartition({ ...PARTITION, topic, topicId, leaderEpoch, logId: ++this.#logIds });
  }
}

const idOf = (topic: string): string => Buffer.from(topic).toString('hex');

describe('topics that differ only in case', () => {
  it.each([true, false])('keep their own records (case-insensitive disk: %s)', async (ignoresCase) => {
    const disk = await Disk.withTopics(['plant', 'Plant', 'PLANT'], ignoresCase);
    await disk.crash();
    for (const topic of ['PLANT', 'Plant', 'plant']) expect(await disk.read(topic)).toEqual([topic]);
    expect(disk.directories).toEqual(['PLANT+2', 'Plant+1', 'plant']);
    expect((await disk.store.topicsOnDisk()).toSorted()).toEqual(['PLANT', 'Plant', 'plant']);
  });

  it.each([
    ['plant', 'Plant'],
    ['Plant', 'plant'],
  ])('deleting %s leaves %s intact, even without topic.json', async (deleted, kept) => {
    const disk = await Disk.withTopics(['plant', 'Plant']);
    for (const name of disk.directories) await disk.files.process().unlink(`/data/topics/${name}/topic.json`);
    await disk.delete(deleted);
    // An interrupted deletion is repeated.
    await disk.delete(deleted);
    await disk.crash();
    expect([await disk.read(deleted), await disk.read(kept)]).toEqual([[], [kept]]);
  });

  it('stay in the plain directories that layout 1 gave them on a case-sensitive disk', async () => {
    const disk = await Disk.withTopics(['plant', 'Plant'], false);
    await disk.store.close();
    await disk.files.process().rename('/data/topics/Plant+1', '/data/topics/Plant');
    await disk.start();
    expect([await disk.read('plant'), await disk.read('Plant')]).toEqual([['plant'], ['Plant']]);
    expect(disk.directories).toEqual(['Plant', 'plant']);
  });

  it('are refused when one has two directories', async () => {
    const disk = await Disk.withTopics(['plant', 'Plant']);
    await disk.store.close();
    await disk.files.process().mkdir('/data/topics/Plant+2');
    await expect(disk.start()).rejects.toThrow('Topic "Plant" has two directories, "Plant+1" and "Plant+2"');
  });

  it('are distinguished by the offline tools', async () => {
    const fileSystem = (await Disk.withTopics(['plant', 'Plant'])).files.process();
    const select = (topic: string) => findInspectionTarget(fileSystem, '/data', { topic, partition: 0 });
    const directory = '/data/topics/Plant+1/0';
    const target = { path: directory, logs: [{ directory, topic: 'Plant', partition: 0 }] };
    expect(await select('Plant')).toMatchObject(target);
    expect(await findInspectionTarget(fileSystem, directory)).toMatchObject(target);
    expect((await select('plant')).path).toBe('/data/topics/plant/0');
    await expect(select('PLANT')).rejects.toThrow('has no topic PLANT');
    expect(await findTopicsOnDisk(fileSystem, '/data')).toEqual(
      ['Plant', 'plant'].map((name) => ({ name, topicId: idOf(name), partitions: 1 })),
    );
  });

  it('are not confused by a path typed in the wrong case', async () => {
    const fileSystem = (await Disk.withTopics(['plant', 'Plant'])).files.process();
    for (const path of ['/data/topics/Plant', '/data/topics/Plant/0']) {
      await expect(findInspectionTarget(fileSystem, path)).rejects.toThrow('belongs to topic "plant"');
    }
  });
});
