// Measures a site. Each figure is broken down into parts, such as directories or key prefixes.
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, join, relative } from 'node:path';
import { decodeZstdSync } from '../../storage/base/zstd.ts';
import { LEADER_EPOCHS_FILE, parseSegmentFileName } from '../../storage/files/file-names.ts';
import {
  BATCH_FRAME_BYTES,
  BATCH_LEADER_EPOCH_AT,
  batchByteLengthAt,
  viewOf,
} from '../../storage/format/frame.ts';
import {
  decodeHeader,
  HEADER_BYTES,
  SKIPPABLE_PREFIX_BYTES,
} from '../../storage/zstd-files/compressed-format.ts';
import { heapByField } from './heap.ts';
import { EPOCHS_PART, type Figures, type Parts } from './level.ts';
import type { Site } from './site.ts';

function add(parts: Parts, name: string, amount: number): void {
  parts[name] = (parts[name] ?? 0) + amount;
}

/** The figures that are cheap enough to take every day. Those of a cluster are sums over its nodes. */
export async function measure(site: Site): Promise<Figures> {
  const figures = { files: {}, bytes: {}, descriptors: {}, 'metric series': {} };
  for (const node of site.nodes) {
    for (const [path, size] of filesUnder(node.dataDirectory)) {
      add(figures.files, partOfFile(path), 1);
      const epochBytes = site.etcd ? epochBytesOf(join(node.dataDirectory, path), size) : 0;
      add(figures.bytes, partOfFile(path), size - epochBytes);
      if (site.etcd) add(figures.bytes, EPOCHS_PART, epochBytes);
    }
    for (const target of await node.call<string[]>('descriptors'))
      add(figures.descriptors, partOfDescriptor(target, node.dataDirectory), 1);
    for (const [name] of (await node.request('GET /metrics')).matchAll(/^\w+/gm))
      add(figures['metric series'], name, 1);
  }
  for (const [, size] of filesUnder(site.backupDirectory)) {
    add(figures.files, 'backup', 1);
    add(figures.bytes, 'backup', size);
  }
  return { ...figures, ...(site.etcd && (await measureEtcd(site))) };
}

export async function measureMemory(site: Site): Promise<Figures> {
  const node = site.nodes[0]!;
  const path = join(node.directory, 'heap.json');
  await node.call('writeHeap', path);
  const memory = heapByField(path);
  rmSync(path);
  const { 'Segment.laterEpochs': epochBytes = 0, ...rest } = memory;
  return { memory: site.etcd ? { ...rest, [EPOCHS_PART]: epochBytes } : memory };
}

async function measureEtcd({ etcd }: Site): Promise<Figures> {
  const { kvs } = JSON.parse(await etcd!.members[0]!.control('get', '--prefix', '/', '--write-out=json'));
  const figures = { 'etcd keys': {}, 'etcd bytes': {} };
  for (const { key, value = '' } of kvs) {
    const prefix = /^\/polylog\/soak\/((?:security\/)?[^/]*)/.exec(atob(key))![1]!;
    add(figures['etcd keys'], prefix, 1);
    add(figures['etcd bytes'], prefix, atob(key).length + atob(value).length);
  }
  return figures;
}

/** The bytes of a replica's file that only record where leader epochs end: their list, or their emptied last batches. */
function epochBytesOf(path: string, size: number): number {
  if (basename(path) === LEADER_EPOCHS_FILE) return size;
  if (parseSegmentFileName(basename(path)) === undefined) return 0;
  const stored = unlessVanished(() => readFileSync(path)) ?? Buffer.alloc(0);
  const header = decodeHeader(stored.subarray(SKIPPABLE_PREFIX_BYTES).subarray(0, HEADER_BYTES), path);
  const view = viewOf(header ? decodeZstdSync(stored, header.byteSize) : stored);
  const emptiedEpochs = new Set<number>();
  const isBatch = (at: number) =>
    at + BATCH_FRAME_BYTES <= view.byteLength && batchByteLengthAt(view, at) >= BATCH_FRAME_BYTES;
  for (let at = 0; isBatch(at); at += batchByteLengthAt(view, at)) {
    if (batchByteLengthAt(view, at) === BATCH_FRAME_BYTES)
      emptiedEpochs.add(view.getUint32(at + BATCH_LEADER_EPOCH_AT));
  }
  return emptiedEpochs.size * BATCH_FRAME_BYTES * (header ? size / header.byteSize : 1);
}

function* filesUnder(root: string, path = ''): Generator<[path: string, size: number]> {
  const status = unlessVanished(() => statSync(join(root, path)));
  if (status === undefined) return;
  if (!status.isDirectory()) return yield [path, status.size];
  yield [`${path}/`, 0];
  for (const name of unlessVanished(() => readdirSync(join(root, path))) ?? [])
    yield* filesUnder(root, join(path, name));
}

/** The hub is running, so a file can disappear during the walk. */
function unlessVanished<Result>(read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    return undefined;
  }
}

/** @param target a path, or a kind with a number, such as `socket:[1234]` */
function partOfDescriptor(target: string, dataDirectory: string): string {
  return target.startsWith(dataDirectory)
    ? partOfFile(relative(dataDirectory, target))
    : target.split(':')[0]!;
}

/** Turns `topics/batch-00007/1/00000002-00000000000000000009.log` into `topics/batch/*.log`. */
function partOfFile(path: string): string {
  const levels = path.split('/');
  const name = levels.pop()!;
  const directory = levels
    .slice(0, levels[0] === 'topics' ? 2 : 1)
    .map((level) => level.replace(/-\d+$/, ''));
  return [...directory, name.replace(/^\d.*(?=\.\w+$)|\d+$/, '*')].join('/');
}
