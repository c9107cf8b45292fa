// Starts Home Assistant, and performs an owner's actions in it.
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { onTestFailed, onTestFinished } from 'vitest';
import { type Fleet, sectionOf } from './fleet.ts';
import type { PythonCommand } from './programs.ts';

export type HomeAssistant = ReturnType<typeof startHomeAssistant>;

/** Each start for the same fleet continues with the stored configuration. */
export function startHomeAssistant([python, ...args]: PythonCommand, fleet: Fleet) {
  const directory = join(fleet.directory, 'home-assistant');
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'configuration.yaml'), '');
  const child = spawn(python, args, { cwd: directory, env: { ...process.env, TMPDIR: directory } });
  const closed = once(child, 'close');
  let log = '';
  child.stderr.on('data', (text) => {
    log += text;
  });
  // `ask` reports an exit.
  child.stdin.on('error', () => undefined);
  onTestFailed(() => void process.stderr.write(log));
  const stop = async (signal?: NodeJS.Signals) => {
    if (signal) child.kill(signal);
    else child.stdin.end();
    await closed;
  };
  onTestFinished(() => stop('SIGKILL'));
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();

  /** Calls a method of `Owner` in `programs/home_assistant.py`. */
  async function ask(method: string, ...values: unknown[]) {
    child.stdin.write(`${JSON.stringify([method, ...values])}\n`);
    const { value, done } = await lines.next();
    if (done) throw new Error(`Home Assistant exited:\n${log}`);
    return JSON.parse(value);
  }

  return {
    ask,
    stop,
    errors: () => log.split('\n').filter((line) => line.startsWith('ERROR')),

    /** Submits the form with the page's table. */
    addMqtt() {
      const rows = sectionOf('Home Assistant').matchAll(/^\| (.+) \| (The text in )?`(.+)` \|$/gm);
      const answers = [...rows].map(([, label, isText, value]) => {
        if (isText) return [label, fleet.read(value!)];
        return [
          label,
          label!.startsWith('Upload') ? join(fleet.directory, value!) : fleet.terminal.onFreePorts(value!),
        ];
      });
      return ask('add_mqtt', Object.fromEntries(answers));
    },
  };
}
