// Replaces a file so that a reader, or a crash, finds either the old or the new content.
import { chown, open, rename, rm, stat } from 'node:fs/promises';
import path from 'node:path';

/** Resolves when the content is on disk. A file that root replaces keeps its owner. */
export async function replaceFile(file: string, content: string, mode: number): Promise<void> {
  const temporary = `${file}.tmp`;
  await rm(temporary, { force: true });
  const handle = await open(temporary, 'wx', mode);
  try {
    await handle.chmod(mode);
    await handle.writeFile(content);
    await handle.sync();
    const previous = process.getuid?.() === 0 ? await stat(file).catch(() => undefined) : undefined;
    if (previous !== undefined) await chown(temporary, previous.uid, previous.gid);
    await rename(temporary, file);
  } finally {
    await handle.close();
    await rm(temporary, { force: true });
  }
  // Windows cannot flush a directory.
  if (process.platform === 'win32') return;
  await using directory = await open(path.dirname(file), 'r');
  await directory.sync();
}
