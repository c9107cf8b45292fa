// Runs `polylog log` commands in the test process.
import { runCommandLine } from '../../src/cli/program.ts';

export interface CommandResult {
  readonly exitCode: number;
  readonly out: string;
  readonly err: string;
}

/** @param linesMax simulates a closed pipe after this many lines of output */
export async function runLog(
  args: readonly string[],
  workingDirectory: string,
  linesMax = Number.POSITIVE_INFINITY,
): Promise<CommandResult> {
  const output = { out: '', err: '' };
  const exitCode = await runCommandLine(['log', ...args], {
    out: (text) => {
      output.out += text;
    },
    write: async (text) => {
      output.out += text;
      return output.out.split('\n').length <= linesMax;
    },
    err: (text) => {
      output.err += text;
    },
    environment: {},
    workingDirectory,
  });
  return { exitCode, ...output };
}

export interface VerifyFinding {
  readonly severity: 'error' | 'warning';
  readonly code: string;
  readonly file: string;
  readonly position?: number;
  readonly offset?: number;
  readonly message: string;
}

export interface VerifyReport {
  readonly exitCode: number;
  readonly errors: readonly VerifyFinding[];
  readonly warnings: readonly VerifyFinding[];
  readonly summary: Readonly<Record<string, number | boolean>>;
  readonly err: string;
}

/** Runs `polylog log verify`. Throws if it prints no summary. */
export async function inspect(directory: string, ...extraArgs: string[]): Promise<VerifyReport> {
  const { exitCode, out, err } = await runLog(['verify', '.', ...extraArgs, '--output', 'json'], directory);
  const lines = out
    .trim()
    .split('\n')
    .map((line) =>
      line === '' ? {} : (JSON.parse(line) as VerifyFinding | { summary: VerifyReport['summary'] }),
    );
  const last = lines.pop();
  if (last === undefined || !('summary' in last)) throw new Error(`no summary: ${out}${err}`);
  const findings = lines as VerifyFinding[];
  return {
    exitCode,
    errors: findings.filter(({ severity }) => severity === 'error'),
    warnings: findings.filter(({ severity }) => severity === 'warning'),
    summary: last.summary as VerifyReport['summary'],
    err,
  };
}
