// A restartable child process whose output goes to a log file. All are killed when this process exits.
import { type ChildProcess, spawn } from 'node:child_process';
import { EventEmitter, on } from 'node:events';
import { appendFileSync, closeSync, openSync, readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

export type Command = readonly [program: string, ...args: string[]];

const LOG_TIMEOUT_MS = 60_000;

const running = new Set<ChildProcess>();
function killAll(): void {
  for (const child of running) child.kill('SIGKILL');
}
process.once('exit', killAll);
// Vitest ends its workers with SIGTERM, which skips exit listeners.
if (process.env.VITEST)
  process.once('SIGTERM', () => {
    killAll();
    process.kill(process.pid, 'SIGTERM');
  });

export class Service extends EventEmitter<{
  line: [line: string];
  errorLine: [line: string];
  exit: [isExpected: boolean];
}> {
  readonly logFile: string;
  /** Set when the process has exited by itself. */
  unexpectedExit: string | undefined;
  /** Used by the next start. */
  command: Command;
  #child: ChildProcess | undefined;
  #exited: Promise<void> = Promise.resolve();
  #isStopping = false;

  constructor(command: Command, logFile: string) {
    super();
    this.command = command;
    this.logFile = logFile;
  }

  /** Undefined unless the process is running. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get log(): string {
    return readFileSync(this.logFile, 'utf8');
  }

  /** Starts the process unless it is running. Each line of its output is also emitted. */
  start(): this {
    if (this.#child !== undefined) return this;
    const [program, ...args] = this.command;
    const log = openSync(this.logFile, 'a');
    const child = spawn(program, args);
    this.#child = child;
    this.#isStopping = false;
    running.add(child);
    child.on('error', (error) => appendFileSync(log, `${error.message}\n`));
    child.stdin.on('error', () => {});
    for (const output of [child.stdout, child.stderr])
      output.on('data', (chunk) => appendFileSync(log, chunk));
    createInterface(child.stdout).on('line', (line) => this.emit('line', line));
    createInterface(child.stderr).on('line', (line) => this.emit('errorLine', line));
    this.#exited = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        appendFileSync(log, `--- ${new Date().toISOString()} exited with ${signal ?? code}\n`);
        closeSync(log);
        running.delete(child);
        this.#child = undefined;
        if (!this.#isStopping) this.unexpectedExit = `${this.logFile}:\n${this.log.slice(-2000)}`;
        resolve();
        this.emit('exit', this.#isStopping);
      });
    });
    return this;
  }

  /** Waits for the next matching line of standard error. Rejects if the process exits first. */
  async logged(pattern: RegExp): Promise<void> {
    const options = { close: ['exit'], signal: AbortSignal.timeout(LOG_TIMEOUT_MS) };
    for await (const [line] of on(this, 'errorLine', options)) if (pattern.test(line)) return;
    throw new Error(`exited before logging ${pattern}: ${this.unexpectedExit}`);
  }

  endInput(): void {
    this.#child?.stdin?.end();
  }

  pause(): void {
    this.#child?.kill('SIGSTOP');
  }

  resume(): void {
    this.#child?.kill('SIGCONT');
  }

  /** Sends the signal and waits for the exit. */
  stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    this.#isStopping = true;
    this.#child?.kill(signal);
    this.resume();
    return this.#exited;
  }
}
