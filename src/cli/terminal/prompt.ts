import { createInterface } from 'node:readline';
import { CommandError } from '../command-error.ts';

/** Reads a line from the terminal without echoing it. Rejects on Ctrl-C or end of input. */
export function promptSecret(prompt: string): Promise<string> {
  const terminal = createInterface({ input: process.stdin, terminal: true, historySize: 0 });
  process.stderr.write(prompt);
  return new Promise((resolve, reject) => {
    terminal.once('line', (line) => {
      resolve(line);
      terminal.close();
    });
    terminal.once('close', () => {
      process.stderr.write('\n');
      reject(new CommandError('No password was entered.'));
    });
  });
}
