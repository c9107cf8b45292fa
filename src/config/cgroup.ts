// The memory limits of the process's cgroup and of its parents, and the use that the kernel counts against them.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface CgroupUse {
  readonly limitBytes: number;
  /** Without the page cache and other memory that the kernel reclaims before it kills a process. */
  readonly usedBytes: number;
  /** The part of `usedBytes` in the socket buffers of the process's own cgroup. */
  readonly socketBytes: number;
  /** The part of `usedBytes` that the process cannot reuse: sockets, kernel memory and other cgroups. */
  readonly outsideBytes: number;
}

export class Cgroup {
  /** The lowest limit when the object was created, or Infinity. */
  readonly limitBytes: number;
  readonly #ownDirectory: string;
  /** Only of version 2. Version 1 does not count socket buffers against the limit. */
  readonly #limitedDirectories: readonly string[];
  readonly #throttledDirectories: readonly string[];

  /** @param root the directory that contains `proc` and `sys` */
  constructor(root = '/') {
    const membership = read(root, 'proc/self/cgroup');
    const unified = withParents(join(root, 'sys/fs/cgroup'), /^0::(.*)/m.exec(membership)?.[1]);
    const legacy = withParents(join(root, 'sys/fs/cgroup/memory'), /^\d+:memory:(.*)/m.exec(membership)?.[1]);
    this.#ownDirectory = unified.findLast((directory) => read(directory, 'memory.current') !== '') ?? '';
    this.#throttledDirectories = unified.filter(
      (directory) => readLimit(directory, 'memory.high') < Infinity,
    );
    this.#limitedDirectories = unified.filter((directory) => this.#limitOf(directory) < Infinity);
    this.limitBytes = Math.min(
      ...unified.flatMap((directory) => [
        readLimit(directory, 'memory.max'),
        readLimit(directory, 'memory.high'),
      ]),
      ...legacy.map((directory) => readLimit(directory, 'memory.limit_in_bytes')),
    );
  }

  /** The cgroup that is closest to its limit. Undefined if there is none, or its files cannot be read now. */
  measure(): CgroupUse | undefined {
    const freeBytes = ({ limitBytes, usedBytes }: CgroupUse) => limitBytes - usedBytes;
    return this.#limitedDirectories
      .flatMap((directory) => this.#useOf(directory) ?? [])
      .sort((a, b) => freeBytes(a) - freeBytes(b))[0];
  }

  /**
   * Above `memory.high`, the kernel throttles the process almost to a halt, so the process must not fill one by itself.
   * But that limit kills nothing, and other processes can keep a parent at it indefinitely, so their use does not count.
   */
  #limitOf(directory: string): number {
    const throttled = directory === this.#ownDirectory ? this.#throttledDirectories : [];
    return Math.min(
      readLimit(directory, 'memory.max'),
      ...throttled.map((each) => readLimit(each, 'memory.high')),
    );
  }

  #useOf(directory: string): CgroupUse | undefined {
    const limitBytes = this.#limitOf(directory);
    const stat = read(directory, 'memory.stat');
    const ownStat = directory === this.#ownDirectory ? stat : read(this.#ownDirectory, 'memory.stat');
    const currentBytes = Number(read(directory, 'memory.current'));
    if (limitBytes === Infinity || stat === '' || ownStat === '' || !currentBytes) return undefined;
    // `file` also includes tmpfs, which cannot be reclaimed.
    const cacheBytes =
      field(stat, 'active_file') + field(stat, 'inactive_file') + field(stat, 'slab_reclaimable');
    const usedBytes = currentBytes - cacheBytes;
    const outsideBytes = Math.max(0, usedBytes - field(ownStat, 'anon'));
    return { limitBytes, usedBytes, socketBytes: field(ownStat, 'sock'), outsideBytes };
  }
}

/** From the mount point down. In a container, the mount point may itself be the cgroup, and the others do not exist. */
function withParents(mountPoint: string, path: string | undefined): string[] {
  if (path === undefined) return [];
  const names = path.split('/').filter((name) => name !== '');
  return [mountPoint, ...names.map((_, index) => join(mountPoint, ...names.slice(0, index + 1)))];
}

function readLimit(directory: string, name: string): number {
  return Number(read(directory, name)) || Infinity;
}

function field(stat: string, name: string): number {
  return Number(new RegExp(`^${name} (\\d+)`, 'm').exec(stat)?.[1] ?? 0);
}

function read(directory: string, name: string): string {
  try {
    return readFileSync(join(directory, name), 'utf8');
  } catch {
    return '';
  }
}
