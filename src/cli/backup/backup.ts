// `polylog backup`. The archive is verified as it arrives, and gets its name only when it is complete and durable.
import { randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import fs from 'node:fs/promises';
import path from 'node:path';
import { FlushPacer } from '../../../storage/base/flush-pacer.ts';
import { nodeFileSystem } from '../../../storage/index.ts';
import { readArchive } from '../../backup/archive.ts';
import type { AdminClient, AdminOptions } from '../admin-client.ts';
import { CommandError } from '../command-error.ts';
import { formatByteCount, print } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';
import { describeBackup } from './describe.ts';

type Write = (chunk: Buffer) => Promise<void>;

export async function backup(
  admin: AdminClient,
  file: string,
  options: AdminOptions,
  io: CliIo,
): Promise<void> {
  try {
    if (file === '-') return await downloadToStdout(admin, io);
    const saved = await createFile(path.resolve(io.workingDirectory, file), (write) =>
      download(admin, io, write),
    );
    print(
      io,
      options,
      { file, ...saved },
      () => `Saved ${describeBackup(saved)} to ${file} (${formatByteCount(saved.bytes)}).\n`,
    );
  } catch (error) {
    if (io.interrupted?.aborted) throw new CommandError('The backup was interrupted.');
    if (error instanceof CommandError || !(error instanceof Error && 'code' in error)) throw error;
    throw new CommandError(`polylog: cannot save the backup: ${error.message}`);
  }
}

async function downloadToStdout(admin: AdminClient, io: CliIo): Promise<void> {
  if (io.columns !== undefined)
    throw new CommandError('A backup is binary. Name a file or redirect standard output.', EXIT.usage);
  const pacer = new FlushPacer();
  const output = { datasync: async () => io.syncOutput?.() };
  await download(admin, io, async (chunk) => {
    if (!(await io.write(chunk)))
      throw new CommandError('Standard output was closed before the backup ended.');
    await pacer.onWritten(output, chunk.length);
  });
}

async function download(admin: AdminClient, io: CliIo, write: Write) {
  const progress = new Progress(io);
  let bytes = 0;
  async function* saveChunks(): AsyncGenerator<Buffer> {
    for await (const chunk of admin.download('POST', '/api/v1/backup', io.interrupted)) {
      await write(chunk);
      bytes += chunk.length;
      progress.update(() => `saved ${formatByteCount(bytes)}`);
      yield chunk;
    }
  }
  const { clusterId, nodeId, nodeCount, createdAt } = await readArchive(saveChunks()).finally(() =>
    progress.end(),
  );
  return { clusterId, nodeId, nodeCount, createdAt, bytes };
}

async function createFile<Result>(
  destination: string,
  fill: (write: Write) => Promise<Result>,
): Promise<Result> {
  const checkAbsent = (): void => {
    if (existsSync(destination))
      throw new CommandError(`${destination} already exists. Choose another name.`);
  };
  checkAbsent();
  const partialPath = `${destination}.${randomUUID().slice(0, 8)}.partial`;
  const file = await fs.open(partialPath, 'wx', 0o600);
  try {
    const pacer = new FlushPacer();
    const result = await fill((chunk) => pacer.append(file, chunk));
    await file.sync();
    checkAbsent();
    await fs.rename(partialPath, destination);
    await nodeFileSystem.syncDirectory(path.dirname(destination));
    return result;
  } finally {
    await file.close();
    await fs.rm(partialPath, { force: true });
  }
}
