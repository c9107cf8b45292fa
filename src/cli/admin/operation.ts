// Options and progress display shared by the commands that change a cluster.
import { setTimeout as sleep } from 'node:timers/promises';
import type { AdminOptions } from '../admin-client.ts';
import { parseInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { Progress } from '../terminal/progress.ts';

const POLL_MIN_MS = 20;
const POLL_MAX_MS = 1000;

export interface OperationOptions extends AdminOptions {
  readonly dryRun?: boolean;
  readonly wait?: boolean;
}

export const DRY_RUN = ['--dry-run', 'check and show the change without making it'] as const;
export const NO_WAIT = ['--no-wait', 'return once the change has started'] as const;

export const parseNodeIds = (text: string, previous: readonly number[] = []): number[] => [
  ...previous,
  ...text.split(',').map(parseInteger),
];

/** Polls until `describeRemaining` returns undefined, and shows its text on a terminal meanwhile. */
export async function waitWithProgress(
  io: CliIo,
  describeRemaining: () => Promise<string | undefined>,
): Promise<void> {
  const progress = new Progress(io);
  try {
    for (let delayMs = POLL_MIN_MS; ; delayMs = Math.min(1.5 * delayMs, POLL_MAX_MS)) {
      const remaining = await describeRemaining();
      if (remaining === undefined) return;
      progress.update(() => remaining);
      await sleep(delayMs);
    }
  } catch (error) {
    if (!(error instanceof CommandError) || error.exitCode !== EXIT.unreachable) throw error;
    const hint =
      'The change was accepted and does not depend on this command. Check its progress when the hub is back.';
    throw new CommandError(`${error.message}\n${hint}`, error.exitCode);
  } finally {
    progress.end();
  }
}
