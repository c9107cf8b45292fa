// Escapes control characters in output that a person reads. Output to a pipe or a file stays byte-exact.
import { escapeControlCharacters } from '../../control-characters.ts';
import type { CliIo } from './cli-io.ts';

/** Wraps `io` to escape standard error, and standard output when it is a terminal. */
export function withTerminalEscaping(io: CliIo): CliIo {
  const isTerminal = io.columns !== undefined;
  const escapeText = (data: string | Buffer): string => escapeControlCharacters(data.toString(), '\n\t');
  const writers: Partial<CliIo> = {
    out: (text) => io.out(isTerminal ? escapeText(text) : text),
    write: (data) => io.write(isTerminal ? escapeText(data) : data),
    err: (text) => io.err(escapeText(text)),
  };
  // Inherit instead of copying: reading `input` opens stdin, and reading `interrupted` installs a SIGINT handler.
  return Object.setPrototypeOf(writers, io);
}
