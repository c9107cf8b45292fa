// Progress display for `polylog log`, in segment bytes read.
import { nodeFileSystem } from '../../../storage/index.ts';
import { type InspectionTarget, listSegmentFiles, statSegment } from '../../../storage/inspect/index.ts';
import { formatByteCount } from '../subcommands.ts';
import type { CliIo } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';

export class LogProgress {
  readonly #progress: Progress;
  readonly #totalBytes: number;

  constructor(io: Pick<CliIo, 'progress'>, totalBytes: number) {
    this.#progress = new Progress(io);
    this.#totalBytes = totalBytes;
  }

  update(bytes: number): void {
    this.#progress.update(() => {
      const total = Math.max(this.#totalBytes, bytes, 1);
      return `${formatByteCount(bytes)} of ${formatByteCount(total)}, ${Math.floor((100 * bytes) / total)} %`;
    });
  }

  /** Call before any other terminal output, and when finished. */
  clear(): void {
    this.#progress.end();
  }
}

/** Unreadable files count as 0 bytes; the command reports them later. */
export async function totalSegmentBytes({ logs }: InspectionTarget): Promise<number> {
  let bytes = 0;
  for (const { directory } of logs) {
    const files = await listSegmentFiles(nodeFileSystem, directory).catch(() => []);
    bytes += await totalFileBytes(files.map(({ path }) => path));
  }
  return bytes;
}

export async function totalFileBytes(files: readonly string[]): Promise<number> {
  const sizes = files.map((file) => fileSizeOrZero(file));
  return (await Promise.all(sizes)).reduce((sum, bytes) => sum + bytes, 0);
}

export async function fileSizeOrZero(file: string): Promise<number> {
  return (await statSegment(nodeFileSystem, file).catch(() => undefined))?.size ?? 0;
}
