// A hub with the shipped settings whose files a test copies, hides and replaces.
import { cpSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { readLogEnds } from '../../../storage/files/log-ends.ts';
import { nodeFileSystem } from '../../../storage/index.ts';
import { copyCrashImage } from '../../helpers/crash-image.ts';
import { withShippedSettings } from '../../helpers/shipped-config.ts';
import { append, readAll, valuesOf } from '../../helpers/store-fixture.ts';
import { WAIT } from '../../helpers/volume-pool.ts';
import { BackedUpHub, newDirectory } from '../../src/backup/points/fixture.ts';

export const PARTITIONS = [0, 1, 2];

export class Site extends BackedUpHub {
  readonly data = join(this.directory, 'data');
  override configure = withShippedSettings;

  constructor(toml = '') {
    super(toml);
  }

  override start(): Promise<this> {
    return super.start(false);
  }

  async create(name: string, config = {}): Promise<this> {
    const topic = await this.hub.broker.hub.topics.create({
      name,
      partitions: PARTITIONS.length,
      replicationFactor: -1,
      config,
    });
    expect(topic).not.toHaveProperty('error');
    return this;
  }

  /** Commits to all partitions at once, and so through the journal. Each value names its place. */
  async write(topic: string, commits: number, recordsPerCommit = 1): Promise<this> {
    for (let commit = 0; commit < commits; commit++) {
      const results = PARTITIONS.map((partition) => {
        const log = this.log(topic, partition);
        const records = Array.from({ length: recordsPerCommit }, (_, at) => ({
          timestampMs: this.clock.now(),
          key: Buffer.from(`${(log.logEndOffset + at) % 5}`),
          value: Buffer.from(`<${topic}/${partition}/${log.logEndOffset + at}>`.padEnd(200)),
        }));
        return append(log, records).committed;
      });
      expect(await Promise.all(results)).toEqual(PARTITIONS.map(() => undefined));
    }
    return this;
  }

  async read(topic: string, partitions = PARTITIONS): Promise<string[]> {
    const records = await Promise.all(partitions.map((partition) => readAll(this.log(topic, partition))));
    return valuesOf(records.flat()).map((value) => value!.trim());
  }

  async roll(topic: string): Promise<void> {
    for (const partition of PARTITIONS) await this.log(topic, partition).sealActiveSegment();
  }

  /** The files as kill -9 would leave them, once the background write of the topic's bounds has ended. */
  async image(topic: string): Promise<Site> {
    const { topicId } = this.log(topic);
    const isBounded = async () => {
      const bounds = (await readLogEnds(nodeFileSystem, this.data)).bounds.get(topicId) ?? [];
      return PARTITIONS.every((partition) => bounds[partition]! >= this.log(topic, partition).logEndOffset);
    };
    await expect.poll(isBounded, WAIT).toBe(true);
    const copy = new Site(this.toml);
    copyCrashImage(this.data, copy.data, { preserveTimestamps: true });
    return copy;
  }

  /** Like `rsync -a`, which deletes nothing. */
  copyFrom(source: Site): this {
    copyOver(source.data, this.data);
    return this;
  }

  /** Returns a function that puts the directory back, in place of any new one or over its files. */
  hide(name: string): (how?: string) => void {
    const [path, hidden] = [join(this.data, name), newDirectory()];
    copyOver(path, hidden);
    rmSync(path, { recursive: true });
    return (how = 'moved') => {
      if (how === 'moved') rmSync(path, { recursive: true, force: true });
      copyOver(hidden, path);
    };
  }

  /** The problems of the stored records, as `kind: message`. */
  override async problems(): Promise<string[]> {
    const { items } = await this.api('GET /problems');
    return items
      .filter(({ kind }) => /^(records|segments|not-ready)/.test(kind))
      .map(({ kind, message }) => `${kind}: ${message}`);
  }
}

export function copyOver(source: string, target: string): void {
  cpSync(source, target, { recursive: true, preserveTimestamps: true });
}

export function filesOf(directory: string): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .filter((name) => statSync(join(directory, name)).isFile())
    .sort();
}

export function contentsOf(directory: string): Record<string, string> {
  return Object.fromEntries(
    filesOf(directory).map((name) => [name, readFileSync(join(directory, name), 'base64')]),
  );
}
