// Commands that need no running hub.
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { runCommandLine } from '../../../src/cli/program.ts';
import { LISTENER as FIXED } from '../config/fixtures.ts';

/** Uses an ephemeral port, because a port in use causes a warning. */
const LISTENER = FIXED.replace(':9092', ':0');

let directory: string;
beforeAll(async () => {
  directory = await mkdtemp(path.join(tmpdir(), 'polylog-cli-'));
});
afterAll(() => rm(directory, { recursive: true }));

async function run(...argv: string[]) {
  const output = { out: '', err: '' };
  const exitCode = await runCommandLine(argv, {
    out: (text) => {
      output.out += text;
    },
    write: async (text) => {
      output.out += text;
      return true;
    },
    err: (text) => {
      output.err += text;
    },
    environment: {},
    workingDirectory: directory,
  });
  return { exitCode, ...output };
}

async function file(name: string, text: string): Promise<string> {
  const filePath = path.join(directory, name);
  await writeFile(filePath, text);
  return filePath;
}

describe('polylog', () => {
  it('--version prints only the package version', async () => {
    expect(await run('--version')).toEqual({ exitCode: 0, out: '0.13.0\n', err: '' });
  });

  it('--help prints commands and examples', async () => {
    const { exitCode, out, err } = await run('--help');
    expect([exitCode, err]).toEqual([0, '']);
    for (const part of ['start [options]', 'check [options]', 'polylog check --print', 'Exit codes']) {
      expect(out).toContain(part);
    }
  });

  it('--help puts the commands under headings, and starts with init', async () => {
    const { out } = await run('--help');
    expect(out).toMatch(/Setting up and running a hub:\n {2}init /);
    expect(out).toMatch(/Examples:\n {2}polylog init --fleet/);
    const others = /Other commands:\n(.*?)\n\n/s.exec(out)![1]!.match(/^ {2}\w+/gm)!;
    expect(others.map((name) => name.trim())).toEqual(['bench', 'completion', 'version', 'help']);
  });

  it.each([
    [['chek'], /unknown command 'chek'\n\(Did you mean check\?\)/],
    [['check', '--frob'], /unknown option '--frob'/],
    [['check', 'extra'], /too many arguments/],
    [['check', '--config'], /argument missing/],
    [['start', '--set', 'log.level'], /'log\.level' is invalid\. It must be section\.key=value\./],
    [[], /Usage: polylog/],
  ])('%j exits 2 with a usage error', async (argv, expected) => {
    const { exitCode, out, err } = await run(...argv);
    expect([exitCode, out]).toEqual([2, '']);
    expect(err).toMatch(expected);
  });
});

describe('polylog check', () => {
  it('accepts a valid file', async () => {
    const config = await file('right.toml', LISTENER);
    expect(await run('check', '--config', config)).toEqual({
      exitCode: 0,
      out: `${config}: no errors\n`,
      err: '',
    });
  });

  it('prints one line per error and exits 1', async () => {
    const config = await file('wrong.toml', `${LISTENER}[log]\nlevle = "info"\nformat = "xml"\n`);
    expect(await run('check', '--config', config)).toEqual({
      exitCode: 1,
      out: '',
      err: [
        `${config}:6: log.levle: unknown key (did you mean level?)\n`,
        `${config}:7: log.format: must be one of text, json, not "xml"\n`,
      ].join(''),
    });
  });

  it('--print shows values and sources, and takes --set', async () => {
    const config = await file('print.toml', LISTENER);
    const { exitCode, out } = await run(
      'check',
      '--print',
      '--config',
      config,
      '--set',
      'log.level=warn',
      '--set',
      'log.format=json',
    );
    expect(exitCode).toBe(0);
    expect(out).toMatch(/^level = "warn" +# --set log\.level$/m);
    expect(out).toMatch(/^format = "json" +# --set log\.format$/m);
    expect(out).toMatch(/^node_id = 1 +# default$/m);
  });

  it('defaults to ./polylog.toml, then to the packaged file', async () => {
    expect((await run('check')).out).toMatch(/config\/polylog\.toml: no errors\n$/);
    await file('polylog.toml', LISTENER);
    expect((await run('check')).out).toBe('polylog.toml: no errors\n');
    await rm(path.join(directory, 'polylog.toml'));
  });

  it('refuses a data directory whose parent is missing, as start does', async () => {
    const config = await file('orphan.toml', `${LISTENER}[server]\ndata_dir = "missing/data"\n`);
    expect(await run('check', '--config', config)).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('its parent directory does not exist'),
    });
  });

  it('refuses a data directory that is a file, or below one', async () => {
    const config = await file('data.toml', `${LISTENER}[server]\ndata_dir = "data.toml"\n`);
    const line = `${config}:6: server.data_dir: ${config} is not a directory\n`;
    expect(await run('check', '--config', config)).toEqual({ exitCode: 1, out: '', err: line });
    const below = await run('check', '--config', config, '--set', 'server.data_dir=data.toml/x/y');
    expect(below.err).toBe(
      `--set server.data_dir: ${config}/x/y cannot be created: ${config} is not a directory\n`,
    );
  });
});
