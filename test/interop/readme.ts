// Runs the commands of the README's example and checks their documented output.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Child } from '../helpers/child.ts';
import type { HubProcess } from '../helpers/hub-process.ts';
import type { InteropCase, ProgramName } from './case.ts';

const readme = join(import.meta.dirname, '..', '..', 'README.md');

export interface TryIt {
  readonly command: string;
  /** Lines that must appear in the output, in order. `…` matches any text. */
  readonly prints: readonly string[];
}

/**
 * Extracts the `sh` commands between `<!-- try it -->` and `<!-- /try it -->`, each with its `# →` output lines. Skips
 * npm commands, because the hub is already running.
 */
export function tryItOf(markdown: string): TryIt[] {
  const section = /<!-- try it -->([\s\S]*?)<!-- \/try it -->/.exec(markdown)?.[1];
  if (section === undefined) throw new Error('the README has no try-it section');
  const steps: { command: string; prints: string[] }[] = [];
  for (const block of section.matchAll(/```sh\n([\s\S]*?)```/g)) {
    for (const line of (block[1] ?? '').split('\n')) {
      const printed = /^# → (.*)$/.exec(line)?.[1];
      if (printed !== undefined) steps.at(-1)?.prints.push(printed);
      else if (line.trim() !== '' && !line.startsWith('#') && !line.startsWith('npm ')) {
        steps.push({ command: line, prints: [] });
      }
    }
  }
  return steps;
}

/** Replaces the default ports with those of the hub under test. */
function onHub(command: string, hub: HubProcess): string {
  return command
    .replace(/\b(localhost|127\.0\.0\.1):9092\b/g, `$1:${hub.kafkaPort}`)
    .replace(/\b(localhost|127\.0\.0\.1):9640\b/g, `$1:${hub.adminPort}`)
    .replace(/^(mosquitto_(?:sub|pub))\b/, `$1 -p ${hub.mqttPort}`);
}

function pattern(line: string): RegExp {
  const text = line.replace(/[.*+?^${}()|[\]\\]/g, '\\$&').replace(/\s*…\s*/g, '[^\\n]*');
  return new RegExp(text);
}

export async function runTryIt(steps: readonly TryIt[], hub: HubProcess): Promise<void> {
  for (const step of steps) {
    const child = new Child('bash', ['--norc', '-c', onHub(step.command, hub)]);
    const { code } = await child.finished;
    if (code !== 0) throw new Error(`${step.command}: exit ${code}\n${child.output}`);
    await child.waitFor(new RegExp(step.prints.map((line) => pattern(line).source).join('[^]*')));
  }
}

const programs: readonly ProgramName[] = ['kcat', 'mosquitto_sub', 'mosquitto_pub', 'curl'];

export const readmeTryIt: InteropCase = {
  name: 'the README example prints its documented output',
  needs: programs,
  async run(hub) {
    const steps = tryItOf(readFileSync(readme, 'utf8'));
    if (steps.length < 4) throw new Error(`only ${steps.length} commands were found`);
    await runTryIt(steps, hub);
  },
};
