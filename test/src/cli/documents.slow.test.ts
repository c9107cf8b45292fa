// Runs the manual's commands in order against one hub with the rules of docs/guides/mapping.md and checks their output. Also
// checks that the commands and configuration keys mentioned in the text exist.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { connectAsync, type MqttClient } from 'mqtt';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { BROKER_CONFIG_BY_TOPIC_CONFIG } from '../../../protocols/kafka/configs/broker-configs.ts';
import { runCommandLine } from '../../../src/cli/program.ts';
import { withoutExamples } from '../../docs/worked-examples.ts';
import { type AdminFixture, openAdmin } from '../admin/admin-fixture.ts';
import { MOSQUITTO_OPTIONS } from './mosquitto-options.ts';

const root = path.join(import.meta.dirname, '../../..');
const read = (file: string): string => readFileSync(path.join(root, file), 'utf8');
const listing = ['ls-files', '--cached', '--others', '--exclude-standard', '*.md'];
const documents = execFileSync('git', listing, { cwd: root, encoding: 'utf8' })
  .split('\n')
  .filter((file) => file !== '');
const scripts = (JSON.parse(read('package.json')) as { scripts: Record<string, string> }).scripts;

/** A shell command and its expected output lines, in order. `…` matches any text. */
interface Command {
  readonly line: string;
  readonly prints: string[];
}

/** Omits the worked examples, which `npm run test:interop` runs. */
function commandsOf(file: string): Command[] {
  const commands: Command[] = [];
  for (const [, block] of withoutExamples(read(file)).matchAll(/^ *```sh\n([\s\S]*?)^ *```$/gm)) {
    for (const rawLine of block!.replace(/\\\n\s*/g, '').split('\n')) {
      const line = rawLine.trim();
      const printed = /^# → (.*)$/.exec(line)?.[1];
      if (printed !== undefined) commands.at(-1)!.prints.push(printed);
      else if (line !== '') commands.push(...splitCommands(line).map((part) => ({ line: part, prints: [] })));
    }
  }
  return commands;
}

/** Strips a trailing comment or redirection, and splits at `&&` and `;`. */
const splitCommands = (line: string): string[] =>
  line
    .replace(/\s{2,}# .*$/, '')
    .replace(/ > \S+$/, '')
    .split(/ && |; /);

let admin: AdminFixture;
let mqttUrl: string;
let boiler: MqttClient;

beforeAll(async () => {
  const rules = /```toml\n([\s\S]*?)```/.exec(read('docs/guides/mapping.md'))![1]!;
  const listener = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
  admin = await openAdmin({ toml: `${listener}[mqtt]\nlast_values = true\n${rules}` });
  const mqtt = admin.broker.listeners().find(({ protocol }) => protocol === 'mqtt')!;
  mqttUrl = `mqtt://127.0.0.1:${mqtt.port}`;
  // docs/operations/troubleshooting.md expects a record, a lagging group and a connected client.
  await admin.hub.topics.create({ name: 'plant', partitions: 1, replicationFactor: 1, config: {} });
  const record = { key: 'plant/7/temp', value: '21.5', timestampMs: Date.now() };
  await admin.append('plant', 0, [record]);
  await admin.commit('billing', 'plant', 0, 0);
  // The workers of docs/guides/queues.md, which would create this queue, are not run.
  await admin.hub.queues.ask('reset', 'resize', { offsets: [], owner: undefined });
  boiler = await connectAsync(mqttUrl, {
    clientId: 'boiler-7',
    protocolVersion: 5,
    reconnectPeriod: 0,
    properties: { sessionExpiryInterval: 3600 },
  });
  await boiler.subscribeAsync('plant/+/state', { qos: 1 });
});
afterAll(async () => {
  await boiler.endAsync();
  await admin.close();
});

/** The commands of these pages need a secured hub, a data directory, other tools or privileges, or write files, so they are not run. */
const HELP_ONLY_PAGES = [
  'docs/cluster/etcd.md',
  'docs/cluster/fleet-machines.md',
  'docs/cluster/three-machines.md',
  'docs/operations/security.md',
  'docs/operations/access-control.md',
  'docs/operations/backup.md',
  'docs/guides/bridges.md',
  'docs/operations/customers.md',
  'docs/operations/deployment.md',
  'docs/operations/production.md',
  'docs/operations/upgrading.md',
  'docs/operations/repair.md',
  'docs/guides/schemas.md',
  'docs/guides/sinks.md',
];
const runnable = documents.filter((file) => !HELP_ONLY_PAGES.includes(file) && commandsOf(file).length > 0);
const notRun = HELP_ONLY_PAGES.flatMap(commandsOf).map(({ line }) => line);

it.each(notRun.flatMap((line) => /(?<=^|\| |\.bin\/)polylog .*/.exec(line) ?? []))('%s exists', (line) =>
  expectCommandExists(line),
);

it('commands that are not run name only existing files in config/', () => {
  const files = notRun.flatMap(splitArguments).filter((word) => word.startsWith('config/'));
  expect(files).not.toEqual([]);
  expect(files.filter((file) => !existsSync(path.join(root, file)))).toEqual([]);
});

describe.each(runnable)('%s', (file) => {
  const commands = commandsOf(file).filter(({ line }) => !runsInInterop(file, line));

  it.each(commands.map((command) => [command.line, command] as const))('%s', async (_line, command) => {
    const printed = (await run(command.line)).split('\n').map(collapseSpaces);
    let from = 0;
    for (const expected of command.prints) {
      const at = printed.findIndex((line, index) => index >= from && patternOf(expected).test(line));
      expect([expected, at >= 0 ? 'is printed' : printed.slice(from)]).toEqual([expected, 'is printed']);
      from = at + 1;
    }
  });
});

/** The README example needs third-party clients, so `npm run test:interop` runs it. */
function runsInInterop(file: string, line: string): boolean {
  return (
    file === 'README.md' && /^(?:mosquitto_(?:sub|pub)|kcat|curl|(?:echo|printf) '[^']*' \| kcat) /.test(line)
  );
}

const collapseSpaces = (text: string): string => text.trim().replace(/ {2,}/g, ' ');

function patternOf(expected: string): RegExp {
  const text = collapseSpaces(expected).replace(/[.*+?^${}()|[\]\\]/g, '\\$&');
  return new RegExp(text.replace(/^… ?/, '').replace(/\s*…\s*/g, '.*'));
}

async function run(line: string): Promise<string> {
  const [, echoed, after] = /^echo '([^']*)' \| (.*)$/.exec(line) ?? [undefined, '', line];
  const words = splitArguments(after!.replace(/^(?:[A-Z_]+=\S+ )+(?=npm )/, ''));
  const program = words[0] === 'npx' ? words[1] : words[0];
  switch (program) {
    case 'polylog':
      return polylog(words.slice(words.indexOf('polylog') + 1), `${echoed}\n`);
    case 'curl':
      return curl(words);
    case 'npm':
      return npm(words);
    case 'export':
    case 'touch':
      return '';
    case 'node':
      expect([words[1], existsSync(path.join(root, words[1]!))]).toEqual([words[1], true]);
      return '';
    default:
      throw new Error(`no runner for the documented command: ${line}`);
  }
}

/** Splits a command into arguments, honouring quotes. */
function splitArguments(line: string): string[] {
  return [...line.matchAll(/'([^']*)'|"([^"]*)"|(\S+)/g)].map(
    ([, single, double, bare]) => (single ?? double ?? bare)!,
  );
}

async function polylog(argv: readonly string[], input: string): Promise<string> {
  let out = '';
  let err = '';
  const exitCode = await runCommandLine(argv, {
    out: (text) => {
      out += text;
    },
    write: async (text) => {
      out += text;
      return true;
    },
    err: (text) => {
      err += text;
    },
    input: (async function* () {
      yield Buffer.from(input);
    })(),
    environment: { POLYLOG_ADMIN: admin.url, POLYLOG_MQTT: mqttUrl },
    workingDirectory: root,
  });
  // `check` may warn that a port is in use on this machine.
  expect([exitCode, argv[0] === 'check' ? '' : err]).toEqual([0, '']);
  return out;
}

async function curl(words: readonly string[]): Promise<string> {
  const after = (option: string): string | undefined => words[words.indexOf(option) + 1 || words.length];
  const url = words.find((word) => word.startsWith('127.0.0.1:9640/'))!;
  const body = after('-d');
  const response = await admin.call({
    method: after('-X') ?? 'GET',
    path: url.slice(url.indexOf('/')),
    ...(body === undefined ? {} : { body: JSON.parse(body) }),
  });
  expect(response.status).toBe(200);
  return response.text;
}

/** Only checks that the script exists. */
function npm([, subcommand, name]: readonly string[]): string {
  const script = subcommand === 'run' ? name : subcommand;
  expect([...Object.keys(scripts), 'ci', 'install', 'pack']).toContain(script);
  return '';
}

describe('inline commands exist', () => {
  const mentioned = new Map<string, string>();
  for (const file of documents) {
    for (const [, span] of read(file).matchAll(/`(?:npx )?(polylog [a-z-][^`]*)`/g))
      mentioned.set(span!, file);
  }

  it.each([...mentioned])('%s (%s)', (span) => expectCommandExists(span));
});

async function expectCommandExists(span: string): Promise<void> {
  const argv = splitArguments(span).slice(1);
  const command = argv[0]!.split(/[·.,|]/)[0]!;
  if (command.startsWith('--')) return;
  const help = await polylog([command, '--help'], '');
  const subcommand = argv[1]?.startsWith('-') ? '' : (argv[1]?.split(/[·,]/)[0] ?? '');
  const hasSubcommand = new RegExp(`^  ${subcommand.replace(/[^\w-]/g, '') || '-'}\\b`, 'm').test(help);
  const commandHelp = hasSubcommand ? await polylog([command, subcommand, '--help'], '') : help;
  if (/^Commands:$/m.test(help) && /^[a-z-]+$/.test(subcommand))
    expect([subcommand, hasSubcommand]).toEqual([subcommand, true]);
  for (const option of argv.filter((word) => /^--[a-z]/.test(word)))
    expect(commandHelp).toContain(option.replace(/[=\]].*$/, ''));
}

it('the example of docs/guides/embedding.md runs', async () => {
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-readme-'));
  const code = /```js\n([\s\S]*?)```/.exec(read('docs/guides/embedding.md'))![1]!;
  const body = code
    .replace(/^import (\{.*?\}) from 'polylog';$/m, 'const $1 = polylogModule;')
    .replace("'data'", JSON.stringify(directory));
  const output: string[] = [];
  // AsyncFunction is not a global.
  const AsyncFunction = (async () => undefined).constructor as FunctionConstructor;
  const example = new AsyncFunction('polylogModule', 'console', body);
  await example(await import('../../../src/polylog.ts'), {
    log: (...values: unknown[]) => output.push(values.join(' ')),
  });
  expect(output).toEqual([expect.stringMatching(/^127\.0\.0\.1:\d+$/), '0 paid', 'plant/7/temp 21.5']);
  rmSync(directory, { recursive: true });
});

it('docs/reference/cli.md lists every command', async () => {
  const help = await polylog(['--help'], '');
  const commands = [...help.matchAll(/^ {2}([a-z]+)(?:[ |]|$)/gm)].map(([, name]) => name!);
  const mentioned = read('docs/reference/cli.md')
    .split('\n## ')[0]!
    .match(/^\| `[^|]+/gm)!
    .join('');
  expect([...mentioned.matchAll(/`([a-z]+)`/g)].map(([, name]) => name!).sort()).toEqual(
    commands.filter((name) => name !== 'help' && name !== 'polylog').sort(),
  );
});

describe('docs/start/migration.md', () => {
  const keys = [...read('docs/reference/configuration.md').matchAll(/^\| `([^`]+)`/gm)].map(
    ([, key]) => key!,
  );
  const rows = read('docs/start/migration.md')
    .split(/^#+ /m)
    .filter((section) => /^.* settings\n/.test(section))
    .flatMap((section) => [...section.matchAll(/^\| (`.*?) +\| +(.*?) *\|/gm)]);
  const spansOf = (cell: string): string[] => [...cell.matchAll(/`([^`]+)`/g)].map(([, span]) => span!);
  const foreignKeys = rows.flatMap(([, cell]) => spansOf(cell!).map((span) => span.split(' ')[0]!));

  it('refers only to existing keys', () => {
    const mentioned = rows.flatMap(([, , cell]) => spansOf(cell!));
    expect(mentioned.length).toBeGreaterThan(80);
    expect(mentioned.filter((key) => !keys.includes(key))).toEqual([]);
  });

  it('covers every [mqtt] and [kafka] key', () => {
    const text = read('docs/start/migration.md');
    const missing = keys.filter((key) => /^(?:mqtt|kafka)\./.test(key) && !text.includes(`\`${key}\``));
    expect(missing).toEqual([]);
  });

  it('covers every mosquitto.conf option', () => {
    expect(MOSQUITTO_OPTIONS.filter((option) => !foreignKeys.includes(option))).toEqual([]);
  });

  it('covers every broker config that DescribeConfigs returns', () => {
    const declared = [
      ...read('protocols/kafka/configs/broker-configs.ts').matchAll(
        /\b(?:int|long|boolean|list)\('([a-z.]+)'/g,
      ),
    ];
    const names = [...BROKER_CONFIG_BY_TOPIC_CONFIG.values(), ...declared.map(([, name]) => name!)];
    expect(names.length).toBeGreaterThan(50);
    const families = foreignKeys.filter((name) => name.endsWith('…')).map((name) => name.slice(0, -1));
    const isCovered = (name: string) =>
      foreignKeys.includes(name) || families.some((prefix) => name.startsWith(prefix));
    // consumer.* are group configs.
    expect(names.filter((name) => !name.startsWith('consumer.') && !isCovered(name))).toEqual([]);
  });
});
