// Directories of topics. A topic is an incarnation: `topic.json` has its id, and a directory with another id is not
// this topic, whatever its name. A deleted topic is renamed away in one step and removed at leisure, so that the name
// is free at once and a crash in between leaves nothing half deleted.
import { join } from 'node:path';
import { assert } from '../base/assert.ts';
import { CoalescedWork } from '../base/coalesced-work.ts';
import type { Log } from '../base/environment.ts';
import { Gate } from '../base/semaphore.ts';
import { errorCodeOf } from '../errors.ts';
import { FORMAT_VERSION } from '../format/frame.ts';
import { RENAMES_MAX } from '../limits.ts';
import {
  DELETED_DIRECTORY,
  SET_ASIDE_DIRECTORY,
  TOPIC_FILE,
  TOPICS_DIRECTORY,
  topicOfDirectoryName,
} from './file-names.ts';
import type { FileSystem } from './file-system.ts';
import { refuseNewer } from './manifest.ts';
import { asFields, makeDirectory, readJsonFile, writeJsonFile } from './metadata-file.ts';
import { TopicLayout } from './topic-layout.ts';

export class TopicDirectories {
  readonly #fileSystem: FileSystem;
  readonly #data: string;
  readonly #log: Log;
  readonly #layout: TopicLayout;
  readonly #versionWrite: CoalescedWork;
  /** Topics that were looked at or are being made, by id: once for all their partitions. */
  readonly #made = new Map<string, Promise<void>>();
  /** Thousands of topics may come and go at once, and share the flushes of their names. */
  readonly #topicsSync: CoalescedWork;
  readonly #deletedSync: CoalescedWork;
  /** Renames on their way, few at a time: what else needs libuv's four threads must get through. */
  readonly #renames = new Gate(RENAMES_MAX);
  /** Answers on their way, by id: all partitions of a topic ask at once. */
  readonly #looking = new Map<string, Promise<boolean>>();
  #removing: Promise<void> = Promise.resolve();
  #asideCount = 0;

  /** @param writeLayoutVersion records the layout version in `node.json`, durably */
  constructor(
    fileSystem: FileSystem,
    dataDirectory: string,
    log: Log,
    writeLayoutVersion: (version: number) => Promise<void>,
  ) {
    this.#fileSystem = fileSystem;
    this.#data = dataDirectory;
    this.#log = log;
    this.#layout = new TopicLayout(join(dataDirectory, TOPICS_DIRECTORY));
    this.#versionWrite = new CoalescedWork(() => writeLayoutVersion(this.layoutVersion));
    this.#topicsSync = new CoalescedWork(() =>
      fileSystem.syncDirectory(join(dataDirectory, TOPICS_DIRECTORY)),
    );
    this.#deletedSync = new CoalescedWork(() =>
      fileSystem.syncDirectory(join(dataDirectory, DELETED_DIRECTORY)),
    );
  }

  /** Makes the directories that are always there, writes `node.json`, and goes on removing what an earlier run had deleted. */
  async open(): Promise<void> {
    for (const name of [TOPICS_DIRECTORY, DELETED_DIRECTORY]) {
      await makeDirectory(this.#fileSystem, join(this.#data, name));
    }
    const deleted = join(this.#data, DELETED_DIRECTORY);
    // A process that was killed may have left names that are in memory only: what is seen from now on is on disk.
    const directories = [this.#data, join(this.#data, TOPICS_DIRECTORY), deleted];
    await Promise.all(directories.map((directory) => this.#fileSystem.syncDirectory(directory)));
    this.#layout.load(await this.#fileSystem.readdir(join(this.#data, TOPICS_DIRECTORY)));
    await this.#versionWrite.run();
    for (const name of await this.#fileSystem.readdir(deleted)) this.#remove(join(deleted, name));
  }

  get layoutVersion(): number {
    return this.#layout.version;
  }

  async names(): Promise<readonly string[]> {
    return (await this.#fileSystem.readdir(join(this.#data, TOPICS_DIRECTORY))).map(topicOfDirectoryName);
  }

  /** The partition's directory. For a new topic the path is only reserved once {@link ensure} is called. */
  partitionDirectory(topic: string, partition: number): string {
    return join(this.#layout.pathOf(topic), String(partition));
  }

  /** The directory of this incarnation, made if it is missing. What lies there of another one is set aside. */
  async ensure(topic: string, topicId: string): Promise<void> {
    assertName(topic);
    let making = this.#made.get(topicId);
    if (making === undefined) {
      making = this.#make(topic, topicId);
      this.#made.set(topicId, making);
      making.catch(() => this.#made.delete(topicId));
    }
    await making;
  }

  /** Whether the directory is there and not another incarnation's. */
  async has(topic: string, topicId: string): Promise<boolean> {
    assertName(topic);
    let looking = this.#looking.get(topicId);
    if (looking === undefined) {
      looking = this.#look(topic, topicId).finally(() => this.#looking.delete(topicId));
      this.#looking.set(topicId, looking);
    }
    return looking;
  }

  async #look(topic: string, topicId: string): Promise<boolean> {
    if (!this.#layout.has(topic)) return false;
    const directory = this.#layout.pathOf(topic);
    const id = await this.#idOf(directory);
    return id === undefined ? await this.#isThere(directory) : id === topicId;
  }

  /** Frees the name, durably. What another incarnation has there stays. */
  async delete(topic: string, topicId: string): Promise<void> {
    this.#made.delete(topicId);
    const away = await this.#renames.pass(async () =>
      (await this.has(topic, topicId)) ? this.#moveAway(topic, topicId) : undefined,
    );
    // When it is not there, an attempt before this one may have failed right here.
    await this.#topicsSync.run();
    await this.#deletedSync.run();
    if (away !== undefined) this.#remove(away);
    if (!(await this.#isThere(this.#layout.pathOf(topic)))) this.#layout.release(topic, topicId);
  }

  /** Returns where it is now. A rename of which a crash kept one half has left the usual place taken. */
  async #moveAway(topic: string, topicId: string): Promise<string> {
    for (let name = topicId; ; name = `${topicId}-${++this.#asideCount}`) {
      const away = join(this.#data, DELETED_DIRECTORY, name);
      try {
        await this.#fileSystem.rename(this.#layout.pathOf(topic), away);
        return away;
      } catch (error) {
        const code = errorCodeOf(error);
        if (code !== 'ENOTEMPTY' && code !== 'EEXIST') throw error;
      }
    }
  }

  /** Resolves when nothing is being removed. */
  settled(): Promise<void> {
    return this.#removing;
  }

  async #make(topic: string, topicId: string): Promise<void> {
    this.#layout.reserve(topic, topicId);
    const directory = this.#layout.pathOf(topic);
    // Before the directory exists: a release that only knows layout 1 must never open it.
    if (this.#layout.isNumbered(topic)) await this.#versionWrite.run();
    if (!(await makeDirectory(this.#fileSystem, directory))) {
      const id = await this.#idOf(directory);
      if (id === topicId) return;
      if (id !== undefined) {
        await this.#setAside(topic, id, directory);
        await this.#fileSystem.mkdir(directory);
      } else {
        await this.#adopt(topic, topicId, directory);
      }
    }
    // Before it has its id, so that who finds the id knows that the directory is on disk.
    await this.#topicsSync.run();
    await writeJsonFile(this.#fileSystem, join(directory, TOPIC_FILE), {
      formatVersion: FORMAT_VERSION,
      topicId,
    });
  }

  /**
   * A directory that does not say whose it is. With nothing in it, making it was interrupted. With records in it the id
   * was lost to damage: it is on disk before the first partition, and who deletes a topic renames the directory.
   */
  async #adopt(topic: string, topicId: string, directory: string): Promise<void> {
    const partitions = await this.#partitionsIn(directory);
    if (partitions > 0) this.#log.warn('topic.id-made-anew', { topic, topicId, partitions, path: directory });
  }

  async #idOf(directory: string): Promise<string | undefined> {
    const path = join(directory, TOPIC_FILE);
    const fields = asFields(await readJsonFile(this.#fileSystem, path));
    refuseNewer(fields?.['formatVersion'], path);
    const topicId = fields?.['topicId'];
    return typeof topicId === 'string' ? topicId : undefined;
  }

  async #isThere(directory: string): Promise<boolean> {
    try {
      return (await this.#fileSystem.stat(directory)).isDirectory;
    } catch (error) {
      if (errorCodeOf(error) === 'ENOENT') return false;
      throw error;
    }
  }

  async #partitionsIn(directory: string): Promise<number> {
    return (await this.#fileSystem.readdir(directory)).filter((name) => /^[0-9]+$/.test(name)).length;
  }

  async #setAside(topic: string, topicId: string, directory: string): Promise<void> {
    const aside = join(this.#data, SET_ASIDE_DIRECTORY);
    await makeDirectory(this.#fileSystem, aside);
    const taken = new Set(await this.#fileSystem.readdir(aside));
    let name = topicId;
    while (taken.has(name)) name = `${topicId}-${++this.#asideCount}`;
    await this.#fileSystem.rename(directory, join(aside, name));
    await this.#fileSystem.syncDirectory(join(this.#data, TOPICS_DIRECTORY));
    await this.#fileSystem.syncDirectory(aside);
    await this.#fileSystem.syncDirectory(this.#data);
    this.#log.warn('topic.set-aside', { topic, topicId, path: join(aside, name) });
  }

  /** One after the other, so that thousands of deletions leave the file system to the others. */
  #remove(path: string): void {
    this.#removing = this.#removing
      .then(() => this.#fileSystem.removeTree(path))
      .catch((error: unknown) => {
        // It is tried again at the next start.
        this.#log.warn('topic.not-removed', { path, error, code: errorCodeOf(error) });
      });
  }
}

/** The hub lets legal names through only; this is about paths. */
function assertName(topic: string): void {
  assert(
    /^[A-Za-z0-9._-]{1,249}$/.test(topic) && topic !== '.' && topic !== '..',
    `${topic} is a topic's name`,
  );
}
