// Keeps root from leaving files that the hub's user cannot open. Changing their owner afterwards would miss an interrupted
// command, and would follow links that the directory's owner controls.
import { randomUUID } from 'node:crypto';
import fs from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { StorageError } from '../errors.ts';
import { NODE_FILE } from './file-names.ts';

/** @throws StorageError data-directory if this process is root, and the directory is another user's */
export async function refuseForeignDirectory(directory: string): Promise<void> {
  if (process.geteuid?.() !== 0) return;
  // Every start replaces node.json, so its owner runs the hub. A new directory is for the owner of its parent.
  for (const path of [join(directory, NODE_FILE), directory, dirname(directory)]) {
    const uid = (await fs.stat(path).catch(() => undefined))?.uid;
    if (uid === 0) return;
    if (uid === undefined) continue;
    if (uid === (await ownerOfNewFile(path === dirname(directory) ? path : directory))) return;
    throw new StorageError(
      'data-directory',
      `${path} belongs to user ${uid}, who could not use the files that root would write. ` +
        `Run the command with \`sudo -u '#${uid}'\`, or its container with \`--user ${uid}\`. ` +
        `If the hub runs as root, make root the owner of ${directory} and its files`,
    );
  }
}

/** NFS with root_squash, and mounts with a fixed owner, give root's files to another user. */
async function ownerOfNewFile(directory: string): Promise<number | undefined> {
  const path = join(directory, `owner-${randomUUID()}.new`);
  try {
    await fs.writeFile(path, '', { flag: 'wx' });
    return (await fs.lstat(path).finally(() => fs.unlink(path))).uid;
  } catch {
    return undefined;
  }
}
