// The CLI entry point: connects the commands to the process's arguments, streams and exit code.
import './cli/server/early-signals.ts';
import { fdatasyncSync, fstatSync } from 'node:fs';
import { isatty } from 'node:tty';
import { runCommandLine } from './cli/program.ts';
import { EXIT } from './cli/terminal/cli-io.ts';
import { promptSecret } from './cli/terminal/prompt.ts';
import { StreamOutput } from './cli/terminal/stream-output.ts';

const argv = process.argv.slice(2);
/** A broken stdout must not stop the broker or change its exit code. */
const isStartCommand = argv[0] === 'start';
let isOutputLost = false;
let isStdinUsed = false;
let isProgressShown = false;
let interruptController: AbortController | undefined;

const output = new StreamOutput(process.stdout, (error) => {
  writeError(`polylog: cannot write to stdout: ${error.message}\n`);
  if (isStartCommand) return;
  isOutputLost = true;
  process.exitCode = EXIT.failed;
});
// The reader of stderr may close the pipe.
process.stderr.on('error', () => {});

function writeError(text: string): void {
  if (isProgressShown) showProgress('');
  process.stderr.write(text);
}

/** Overwrites the current terminal line (ECMA-48 EL). */
function showProgress(text: string): void {
  process.stderr.write(`\r\x1b[K${text}`);
  isProgressShown = text !== '';
}

function interruptSignal(): AbortSignal {
  if (interruptController === undefined) {
    const controller = new AbortController();
    interruptController = controller;
    process.once('SIGINT', () => controller.abort());
  }
  return interruptController.signal;
}

/** Node exits with 0 when its event loop empties, even if the command still awaits a reply. */
function failUnfinished(): void {
  writeError('polylog: the command ended before its work was confirmed\n');
  process.exitCode = EXIT.failed;
}
process.once('beforeExit', failUnfinished);

// No top-level await, because the bundle is a script (esbuild.config.mjs). A rejection still ends the process.
void runCommandLine(argv, {
  out: (text) => output.writeWithoutWaiting(text),
  write: (text) => output.write(text),
  flush: () => output.flush(),
  syncOutput() {
    if (fstatSync(1).isFile()) fdatasyncSync(1);
  },
  err: writeError,
  ...(process.stdout.isTTY ? { columns: process.stdout.columns } : {}),
  ...(process.stderr.isTTY ? { progress: showProgress } : {}),
  stdinIsTty: isatty(0),
  ...(isatty(0) ? { promptSecret } : {}),
  get input() {
    isStdinUsed = true;
    return process.stdin;
  },
  get interrupted() {
    return interruptSignal();
  },
  interruptOnTermination() {
    interruptSignal();
    // Not `once`: `timeout` and a closing terminal can send their signal twice.
    for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => interruptController?.abort());
  },
  environment: process.env,
  workingDirectory: process.cwd(),
}).then((exitCode) => {
  process.off('beforeExit', failUnfinished);
  process.exitCode = isOutputLost ? EXIT.failed : exitCode;
  // An open stdin would keep an interrupted command alive.
  if (isStdinUsed) process.stdin.destroy();
});
