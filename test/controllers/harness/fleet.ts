// A fleet that an owner has set up by following docs/guides/device-topics.md.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { parseDeviceRows } from '../../../src/cli/provisioning/device-file.ts';
import { examplesOf, type Step } from '../../docs/worked-examples.ts';
import { temporaryDirectory } from '../../helpers/hub-process.ts';
import { substitutePorts, Terminal } from '../../interop/terminal.ts';

export const LIFE_MS = 900_000;
const PAGE = readFileSync(join(import.meta.dirname, '../../../docs/guides/device-topics.md'), 'utf8');

export type Fleet = Awaited<ReturnType<typeof openFleet>>;

export function sectionOf(heading: string): string {
  const section = PAGE.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`The page has no section "${heading}"`);
  return section;
}

export const blockOf = (heading: string, language: string): string =>
  sectionOf(heading).split(`\`\`\`${language}\n`)[1]!.split('```')[0]!;

export const stepsOf = (heading: string): Step[] => [...examplesOf(sectionOf(heading)).values()].flat();

/** Performs the steps of a layout's section. */
export async function openFleet(heading: string) {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const ports = await substitutePorts();
  const terminal = new Terminal(path, ports, LIFE_MS);
  onTestFinished(() => terminal.close());
  const { directory } = terminal;
  const read = (name: string) => readFileSync(join(directory, name), 'utf8').trim();
  const follow = async (steps: readonly Step[]) => {
    for (const step of steps) await terminal.perform(step);
  };
  const shell = async (command: string) => {
    const child = terminal.start(command);
    expect((await child.finished).code, `${command}\n${child.output}`).toBe(0);
    return child.output;
  };
  const get = async (route: string) => {
    const headers = { authorization: `Basic ${btoa(`admin:${read('admin.password')}`)}` };
    return (await fetch(`http://127.0.0.1:${ports.get(9640)}/api/v1/${route}`, { headers })).json();
  };

  await follow(stepsOf(heading));

  return {
    terminal,
    directory,
    ports,
    read,
    follow,
    shell,
    get,
    passwordOf: (name: string) =>
      parseDeviceRows('devices.csv', read('devices.csv'), false)!.find(({ username }) => username === name)!
        .password,
    retainedTopics: async (filter: string): Promise<string[]> =>
      (await get(`mqtt/retained?filter=${encodeURIComponent(filter)}`)).items.map(({ topic }) => topic),
    /** Omits the problems of the machine, such as a slow disk. */
    problems: async (): Promise<string[]> =>
      (await get('problems')).items
        .filter(({ kind }) => /mqtt|device|command|receipt|denied|mapping|handshake/.test(kind))
        .map(({ message }) => message),
    restartHub: () => follow(stepsOf(heading).filter(({ command }) => command === 'polylog start')),
  };
}
