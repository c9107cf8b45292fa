// The process environment of a command, replaceable in tests.
import type { Environment } from '../../config/interpolation.ts';

export interface CliIo {
  out(text: string): void;
  /** Writes to stdout with backpressure. Resolves to false once stdout is closed. */
  write(data: string | Buffer): Promise<boolean>;
  err(text: string): void;
  /** The terminal width. Absent if stdout is not a terminal. */
  readonly columns?: number;
  readonly input?: AsyncIterable<Uint8Array>;
  readonly stdinIsTty?: boolean;
  /** Reads a line without echo. Absent if stdin is not a terminal. */
  promptSecret?(prompt: string): Promise<string>;
  /** Waits for buffered output. Resolves to false if it could not be written. */
  flush?(): Promise<boolean>;
  /** Flushes standard output to its disk, if it is a file. */
  readonly syncOutput?: () => void;
  /** Replaces the progress line. Absent without a terminal. */
  progress?(text: string): void;
  /** After the first access, Ctrl-C aborts this signal instead of terminating the process. */
  readonly interrupted?: AbortSignal;
  /** Makes SIGTERM and SIGHUP abort {@link interrupted} too, for a command that must clean up. */
  interruptOnTermination?(): void;
  readonly environment: Environment;
  readonly workingDirectory: string;
}

export const EXIT = { done: 0, failed: 1, usage: 2, unreachable: 3 } as const;
