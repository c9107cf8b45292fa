// A restartable child process whose output goes to a log file. All are killed when this process exits.
import { type ChildProcess, spawn } from 'node:child_process';
import { EventEmitter } from 'node:events';
import { appendFileSync, closeSync, openSync, readFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

export type Command = readonly [program: string, ...args: string[]];

const running = new Set<ChildProcess>();
process.once('exit', () => {
  for (const child of running) child.kill('SIGKILL');
});

export class Service extends EventEmitter<{ line: [line: string]; exit: [isExpected: boolean] }> {
  readonly logFile: string;
  /** Set when the process has exited by itself. */
  unexpectedExit: string | undefined;
  readonly #command: Command;
  #child: ChildProcess | undefined;
  #exited: Promise<void> = Promise.resolve();
  #isStopping = false;

  constructor(command: Command, logFile: string) {
    super();
    this.#command = command;
    this.logFile = logFile;
  }

  /** Undefined unless the process is running. */
  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get log(): string {
    return readFileSync(this.logFile, 'utf8');
  }

  /** Starts the process unless it is running. Each line of its standard output is also emitted. */
  start(): this {
    if (this.#child !== undefined) return this;
    const [program, ...args] = this.#command;
    const log = openSync(this.logFile, 'a');
    const child = spawn(program, args, { stdio: ['pipe', 'pipe', log] });
    this.#child = child;
    this.#isStopping = false;
    running.add(child);
    child.on('error', (error) => appendFileSync(log, `${error.message}\n`));
    child.stdin!.on('error', () => {});
    child.stdout!.on('data', (chunk) => appendFileSync(log, chunk));
    createInterface(child.stdout!).on('line', (line) => this.emit('line', line));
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

  /** Resolves with the next matching line of standard output. Rejects if the process exits first. */
  nextLine(pattern: RegExp): Promise<string> {
    return new Promise((resolve, reject) => {
      const onLine = (line: string) => {
        if (!pattern.test(line)) return;
        this.off('line', onLine);
        resolve(line);
      };
      this.on('line', onLine);
      void this.#exited.then(() =>
        reject(new Error(`exited before printing ${pattern}: ${this.unexpectedExit}`)),
      );
    });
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
