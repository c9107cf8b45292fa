// Child processes for tests and benchmarks. Output is captured, and all children are killed when this process exits.
import { type ChildProcess, execFile, spawn } from 'node:child_process';

export interface Finished {
  /** Null if the process was terminated by a signal. */
  readonly code: number | null;
  readonly signal: NodeJS.Signals | null;
  readonly stdout: Buffer;
  readonly stderr: Buffer;
}

export interface ChildOptions {
  readonly input?: Buffer | string;
  readonly environment?: Readonly<Record<string, string>>;
  readonly workingDirectory?: string;
  /** Kills the child after this time. Default: 60 s. */
  readonly timeoutMs?: number;
  /** Also prints the output as it arrives. */
  readonly echo?: boolean;
}

/** Output shown per child; enough for a couple of Java stack traces with context. */
const OUTPUT_TAIL_LENGTH = 8_000;

const running = new Map<ChildProcess, Child>();
process.once('exit', () => {
  for (const child of running.keys()) child.kill('SIGKILL');
});

/** Returns the command and recent output of every running child, for diagnosing a hang. */
export function describeRunning(): string {
  return [...running.values()]
    .map((child) => `${child.command}\n${child.output.slice(-OUTPUT_TAIL_LENGTH)}`)
    .join('\n');
}

/** Returns a snapshot of the running children, for use with `killChildrenExcept`. */
export function runningChildren(): Set<Child> {
  return new Set(running.values());
}

export async function killChildrenExcept(kept: ReadonlySet<Child>): Promise<void> {
  const others = [...running.values()].filter((child) => !kept.has(child));
  for (const child of others) child.kill('SIGKILL');
  await Promise.all(others.map(({ finished }) => finished));
}

/** A child process with captured output. */
export class Child {
  readonly pid: number;
  readonly finished: Promise<Finished>;
  readonly command: string;
  readonly #process: ChildProcess;
  readonly #stdout: Buffer[] = [];
  readonly #stderr: Buffer[] = [];
  readonly #listeners = new Set<() => void>();
  #ended = false;

  constructor(program: string, args: readonly string[], options: ChildOptions = {}) {
    this.command = [program, ...args].join(' ');
    this.#process = spawn(program, args, {
      cwd: options.workingDirectory,
      env: { ...process.env, AWS_EC2_METADATA_DISABLED: 'true', ...options.environment },
      stdio: ['pipe', 'pipe', 'pipe'],
    });
    running.set(this.#process, this);
    this.pid = this.#process.pid ?? -1;
    const timeout = setTimeout(() => this.kill('SIGKILL'), options.timeoutMs ?? 60_000);
    this.finished = new Promise((resolve) => {
      const end = (code: number | null, signal: NodeJS.Signals | null): void => {
        clearTimeout(timeout);
        running.delete(this.#process);
        this.#ended = true;
        this.#notify();
        const [stdout, stderr] = [Buffer.concat(this.#stdout), Buffer.concat(this.#stderr)];
        resolve({ code, signal, stdout, stderr });
      };
      this.#process.once('close', end);
      this.#process.once('error', (error) => {
        this.#stderr.push(Buffer.from(`${error.message}\n`));
        end(127, null);
      });
    });
    this.#process.stdout?.on('data', (bytes: Buffer) => this.#onData(this.#stdout, bytes));
    this.#process.stderr?.on('data', (bytes: Buffer) => this.#onData(this.#stderr, bytes));
    if (options.echo) {
      this.#process.stdout?.pipe(process.stdout);
      this.#process.stderr?.pipe(process.stderr);
    }
    // Ignore EPIPE: the exit code already reports a child that exits before reading its input.
    this.#process.stdin?.on('error', () => undefined);
    this.#process.stdin?.end(options.input ?? '');
  }

  get output(): string {
    return Buffer.concat([...this.#stdout, ...this.#stderr]).toString();
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** Resolves when the output matches `pattern`. Rejects with the output on exit or timeout. */
  waitFor(pattern: RegExp, timeoutMs = 30_000): Promise<RegExpExecArray> {
    return new Promise((resolve, reject) => {
      const settle = (): boolean => {
        const match = pattern.exec(this.output);
        if (match !== null) resolve(match);
        else if (this.#ended) reject(this.#noMatchError(pattern, 'exited'));
        return match !== null || this.#ended;
      };
      if (settle()) return;
      const timer = setTimeout(() => {
        this.#listeners.delete(listener);
        reject(this.#noMatchError(pattern, `timed out after ${timeoutMs} ms`));
      }, timeoutMs);
      const listener = (): void => {
        if (!settle()) return;
        clearTimeout(timer);
        this.#listeners.delete(listener);
      };
      this.#listeners.add(listener);
    });
  }

  /** Resolves when stdout has this many lines or the child exits. */
  waitForLines(lines: number): Promise<void> {
    return new Promise((resolve) => {
      let seen = 0;
      let count = 0;
      const listener = (): void => {
        for (; seen < this.#stdout.length; seen++) {
          for (const byte of this.#stdout[seen]!) if (byte === 10) count++;
        }
        if (count < lines && !this.#ended) return;
        this.#listeners.delete(listener);
        resolve();
      };
      this.#listeners.add(listener);
      listener();
    });
  }

  kill(signal: NodeJS.Signals): void {
    this.#process.kill(signal);
  }

  #noMatchError(pattern: RegExp, reason: string): Error {
    return new Error(`${this.command}: ${reason} without printing ${pattern}; output:\n${this.output}`);
  }

  #onData(chunks: Buffer[], bytes: Buffer): void {
    chunks.push(bytes);
    this.#notify();
  }

  #notify(): void {
    for (const listener of [...this.#listeners]) listener();
  }
}

/** Runs a program and returns its stdout. Throws with its output on a non-zero exit code. */
export async function run(
  program: string,
  args: readonly string[],
  options: ChildOptions = {},
): Promise<Buffer> {
  const { code, stdout, stderr } = await new Child(program, args, options).finished;
  if (code !== 0) throw new Error(`${[program, ...args].join(' ')}: exit ${code}\n${stdout}${stderr}`);
  return stdout;
}

/** Whether the program is on the PATH. */
export function isInstalled(program: string): Promise<boolean> {
  return new Promise((resolve) => {
    execFile('/bin/sh', ['-c', 'command -v -- "$1"', 'sh', program], (error) => resolve(error === null));
  });
}
