import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { runCommandLine } from '../../../../src/cli/program.ts';
import { LISTENER } from '../../config/fixtures.ts';

const VALID = LISTENER.replace(':9092', ':0');
let directory: string;
let occupied: Server;
let port: number;

beforeAll(async () => {
  directory = await mkdtemp(path.join(tmpdir(), 'polylog-check-'));
  occupied = createServer();
  await new Promise<void>((resolve) => occupied.listen(0, '127.0.0.1', resolve));
  const address = occupied.address();
  port = typeof address === 'object' && address !== null ? address.port : 0;
});
afterAll(async () => {
  occupied.close();
  await rm(directory, { recursive: true });
});

async function check(text: string, ...argv: string[]) {
  await writeFile(path.join(directory, 'polylog.toml'), text);
  const output = { out: '', err: '' };
  const exitCode = await runCommandLine(['check', ...argv], {
    out: (more) => {
      output.out += more;
    },
    write: async () => true,
    err: (more) => {
      output.err += more;
    },
    environment: { POLYLOG__LOG__LEVEL: 'warn' },
    workingDirectory: directory,
  });
  return { exitCode, ...output, lines: output.out.trimEnd().split('\n') };
}

it.each([
  ['absent.json', 'ENOENT'],
  ['polylog.toml', 'the key set is not a JSON object'],
])('fails if jwks_file is %s, which would prevent startup', async (file, reason) => {
  const jwt = `[security.jwt]\nissuer = "i"\naudience = "a"\njwks_file = "${file}"\n`;
  const { exitCode, err } = await check(`${jwt}${VALID}\nauth = ["jwt"]`);
  expect(exitCode).toBe(1);
  expect(err).toContain(
    `polylog.toml:4: security.jwt.jwks_file: cannot load ${path.join(directory, file)}: ${reason}`,
  );
});

it('warns about a port in use', async () => {
  expect(await check(LISTENER.replace(':9092', `:${port}`))).toMatchObject({
    exitCode: 0,
    out: 'polylog.toml: no errors, 1 warning\n',
    err: `polylog.toml:4: listener.kafka.bind: warning: 127.0.0.1:${port}: address already in use\n`,
  });
});

it('names the topics whose own subject checks the messages that match no binding', async () => {
  const binding = (topic: string) => `[[schema_binding]]\nmqtt = "${topic}/+/temp"\nsubject = "temp"\n`;
  const topic = (name: string, isOn: boolean) =>
    `[[topic]]\nname = "${name}"\nconfig = { "polylog.schema.validation" = ${isOn} }\n`;
  const { exitCode, out, err } = await check(
    VALID + ['plant', 'yard', 'lab'].map(binding).join('') + topic('plant', true) + topic('yard', false),
  );
  expect(exitCode).toBe(0);
  expect(err).toMatch(/^polylog.toml:5: schema_binding: warning: in topic "plant", /);
  expect(out).toMatch(/^note: .* on for topic "lab", .*\npolylog.toml: no errors, 1 warning\n$/);
});

it('--output json prints one object per problem, with file and line', async () => {
  const invalid = await check(`${VALID}[mqtt]\nrecieve_maximum = 7\n`, '--output', 'json');
  expect([invalid.exitCode, invalid.err]).toEqual([1, '']);
  expect(invalid.lines.map((line) => JSON.parse(line))).toEqual([
    {
      severity: 'error',
      source: 'polylog.toml:6',
      file: 'polylog.toml',
      line: 6,
      key: 'mqtt.recieve_maximum',
      message: 'unknown key',
      hint: 'did you mean receive_maximum?',
    },
  ]);
  const occupied = await check(LISTENER.replace(':9092', `:${port}`), '--output', 'json');
  expect([occupied.exitCode, JSON.parse(occupied.lines[0]!)]).toMatchObject([
    0,
    { severity: 'warning', line: 4 },
  ]);
  expect(await check(VALID, '--output', 'json')).toMatchObject({ exitCode: 0, out: '', err: '' });
});

it('--print shows each effective value and its source', async () => {
  const printed = await check(VALID, '--print');
  expect(printed.exitCode).toBe(0);
  expect(printed.out).toMatch(/^level = "warn" +# POLYLOG__LOG__LEVEL$/m);
  const { lines } = await check(VALID, '--print', '--output', 'json');
  const values = lines.map((line) => JSON.parse(line));
  expect(values).toContainEqual({ key: 'log.level', value: 'warn', source: 'POLYLOG__LOG__LEVEL' });
  expect(values).toContainEqual({
    key: 'listener.kafka.bind',
    value: '127.0.0.1:0',
    source: 'polylog.toml:4',
  });
  expect(values).toContainEqual({ key: 'mqtt.receive_maximum', value: 1024, source: 'default' });
});

it('--schema prints the JSON Schema without reading the file', async () => {
  const { exitCode, out, err } = await check('not TOML', '--schema');
  expect([exitCode, err]).toEqual([0, '']);
  expect(JSON.parse(out)).toMatchObject({
    $schema: 'http://json-schema.org/draft-07/schema#',
    properties: { mqtt: { properties: { receive_maximum: { default: 1024 } } } },
  });
});

it('--schema conflicts with --print', async () => {
  expect(await check(VALID, '--schema', '--print')).toMatchObject({ exitCode: 2, out: '' });
});
