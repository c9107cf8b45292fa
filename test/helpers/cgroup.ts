// A cgroup hierarchy in a temporary directory.
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { onTestFinished } from 'vitest';
import { Cgroup } from '../../src/config/cgroup.ts';
import { temporaryDirectory } from './hub-process.ts';

export function cgroupOf(membership: string, files: Record<string, string | number>): Cgroup {
  const root = temporaryDirectory();
  onTestFinished(root.remove);
  for (const [name, text] of Object.entries({ ...files, '../../../proc/self/cgroup': membership })) {
    const path = join(root.path, 'sys/fs/cgroup', name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, `${text}\n`);
  }
  return new Cgroup(root.path);
}
