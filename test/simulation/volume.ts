// The shared volume of a simulated cluster.

import { basename, dirname } from 'node:path';
import type { FileSystem } from '../../storage/index.ts';
import { FaultyFileSystem } from '../helpers/faulty-file-system.ts';
import type { SeededRandom } from './random.ts';
import type { Actor } from './scheduler.ts';

export const VOLUME_DIRECTORY = '/volume';

/** One process's access to the volume or to a disk. */
export class Mount {
  /** Called before each operation takes effect. */
  onOperation: (() => void) | undefined;
  /** Called before a file is deleted or opened for writing. */
  onChange: ((path: string, change: 'write' | 'unlink') => void) | undefined;
  #heldSteps: (() => void)[] | undefined;
  readonly #actor: Actor;
  readonly #delayMs: () => number;

  constructor(actor: Actor, delayMs: () => number) {
    this.#actor = actor;
    this.#delayMs = delayMs;
  }

  readonly schedule = (step: () => void): void => {
    this.onOperation?.();
    if (this.#heldSteps === undefined) this.#actor.setTimer(this.#delayMs(), step);
    else this.#heldSteps.push(step);
  };

  /** Lets `count` operations pass, then calls `strike` once. */
  after(count: number, strike: () => void): void {
    let remaining = count;
    this.onOperation = () => {
      if (remaining-- > 0) return;
      this.onOperation = undefined;
      strike();
    };
  }

  hang(): void {
    this.#heldSteps ??= [];
  }

  heal(): void {
    const steps = this.#heldSteps ?? [];
    this.onOperation = undefined;
    this.onChange = undefined;
    this.#heldSteps = undefined;
    steps.forEach(this.schedule);
  }
}

export class SimulatedVolume {
  readonly files = new FaultyFileSystem([VOLUME_DIRECTORY]);
  /** Directories whose removal has begun. */
  readonly #deletedTopics = new Set<string>();

  constructor(random: SeededRandom, now: () => number) {
    this.files.random = random.next;
    this.files.now = now;
    this.files.hasSynchronousFiles = random.chance(0.7);
  }

  /** Also checks that a process starts no deletion once its latest fence in that directory is revoked. */
  fileSystemOf(mount: Mount, fail: (error: unknown) => void): FileSystem {
    const fileSystem = this.files.process(mount.schedule);
    const fences = new Map<string, string>();
    return {
      ...fileSystem,
      open: (path, mode, synchronous) => {
        if (mode === 'create' && basename(path).startsWith('fence-')) fences.set(dirname(path), path);
        if (mode !== 'read') mount.onChange?.(path, 'write');
        return fileSystem.open(path, mode, synchronous);
      },
      unlink: (path) => {
        const fence = fences.get(dirname(path));
        if (fence !== undefined && !path.endsWith('.new') && this.#isRevoked(fence))
          fail(new Error(`a fenced leader deletes ${path}`));
        mount.onChange?.(path, 'unlink');
        return fileSystem.unlink(path);
      },
      removeTree: (path) => {
        this.#deletedTopics.add(path);
        return fileSystem.removeTree(path);
      },
    };
  }

  #isRevoked(fence: string): boolean {
    try {
      return this.files.bytesOf(fence).length > 0;
    } catch {
      // A successor revokes a fence before it removes it. A topic's deletion does not, so a fence check that had
      // already opened the file passes. All files of that topic are garbage.
      return !this.#deletedTopics.has(dirname(dirname(fence)));
    }
  }
}
