// Command input and output: binary data, copies between topics, familiar flags and terminal safety.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { table } from '../../../src/cli/terminal/table.ts';
import type { AdminFixture } from '../admin/admin-fixture.ts';
import { mqttPortOf, openHub, runCommand } from './run-command.ts';

let hub: AdminFixture;
beforeAll(async () => {
  hub = await openHub();
});
afterAll(() => hub.close());

/** Runs a command that must succeed. Input and output have one character per byte. */
async function output(command: string, input = ''): Promise<string> {
  const { exitCode, err, bytes } = await runCommand(hub, command, Buffer.from(input, 'latin1'));
  expect([exitCode, err]).toEqual([0, '']);
  return bytes.toString('latin1');
}

describe('input that is not UTF-8', () => {
  it('passes unchanged through produce and consume', async () => {
    await output('produce latin -k k', '9\xb0C\r\n');
    expect(await output('consume latin --value hex --key hex --match k --format %k:%v')).toBe('6b:39b043\n');
    expect(await output('consume latin --value base64 --format %v')).toBe('ObBD\n');
    expect(await output('consume latin --format %v')).toBe('9\xb0C\n');
  });

  it('passes unchanged through pub --lines and sub', async () => {
    await output('pub -t raw/1 -l', '9\xb0C\n');
    expect(await output('sub -t other -t raw/# --from-beginning -c 1')).toBe('raw/1 9\xb0C\n');
  });

  it('is rejected by produce --json with its line number', async () => {
    const input = Buffer.from('{"value":"a"}\n{"value":"\xb0"}\n', 'latin1');
    const { exitCode, err } = await runCommand(hub, 'produce rejected --json', input);
    expect([exitCode, err]).toEqual([1, expect.stringContaining('after 0 records: line 2 is not UTF-8')]);
  });

  it.each([
    ['mqtt/publish', '{"topic":"http","payload":"°"}'],
    ['topics/http/records', '{"value":"°"}'],
  ])('is rejected by POST %s, which accepts a UTF-8 byte order mark', async (route, json) => {
    const post = (body: Buffer) =>
      hub.call({
        method: 'POST',
        path: `/api/v1/${route}`,
        body,
        headers: { 'content-type': 'application/json' },
      });
    expect(await post(Buffer.from(json, 'latin1'))).toMatchObject({
      status: 400,
      text: expect.stringContaining('not UTF-8'),
    });
    expect(await post(Buffer.from(json, 'utf16le'))).toMatchObject({
      status: 400,
      text: expect.stringContaining('not UTF-8'),
    });
    expect((await post(Buffer.from(`\ufeff${json}`))).status).toBe(200);
  });
});

describe('with a topic of four partitions', () => {
  beforeAll(async () => {
    await output('topics create --topic wide -p 4');
    await output('produce -t wide -p 3 -k k', '1\nnull\n9007199254740993\n');
  });

  it.each([
    [1, 0],
    [2, 1],
    [8, 3],
  ])('a copy into %i partitions goes to partition %i in order', async (count, partition) => {
    await output(`topics create copy${count} -p ${count}`);
    await output(`produce copy${count} --json`, await output('consume wide --value json'));
    expect(await output(`consume copy${count}:${partition} --format %v`)).toBe('1\nnull\n9007199254740993\n');
  });

  it('--repartition places a copy by key', async () => {
    await output('topics create rekeyed -p 7');
    await output('produce rekeyed --json --repartition', await output('consume wide --value json'));
    const partition = hub.hub.partitionFor(Buffer.from('k'), 7);
    expect(partition).not.toBe(3);
    expect(await output(`consume rekeyed:${partition} --format %v`)).toBe('1\nnull\n9007199254740993\n');
  });

  it('a new record for a missing partition is rejected', async () => {
    expect((await runCommand(hub, 'produce wide --json', '{"partition":4}')).err).toContain('no partition 4');
  });

  it.each([
    ['-t wide -p 3 -o 1 -c 1', '1\n'],
    ['-t wide -p 0', ''],
    ['-t wide -1', '2\n'],
    ['wide -30min', '0\n1\n2\n'],
    ['-t wide -2:end', '1\n2\n'],
    ['wide -o -1', '2\n'],
    ['wide -o beginning', '0\n1\n2\n'],
    ['--topic wide --from-beginning --output json', '0\n1\n2\n'],
  ])('consume %s', async (flags, offsets) => {
    expect(await output(`consume ${flags} --format %o`)).toBe(offsets);
  });

  it('topics describe has a row per partition', async () => {
    expect(await output('topics describe wide')).toMatch(
      /\nPARTITION .*\n0 +0 +0 .*\n1 .*\n2 .*\n3 +0 +3 .*\n$/,
    );
  });

  it('topics alter takes durations and sizes', async () => {
    const changed = await output('topics alter wide -c retention.ms=3d -c retention.bytes=2GiB');
    expect(changed).toMatch(/retention.ms +259200000 /);
    expect(changed).toMatch(/retention.bytes +2147483648 /);
  });
});

it('consume --match takes text and keeps the --key encoding', async () => {
  await output('produce keyed -k 7', 'a\n');
  await output('produce keyed -k 8', 'b\n');
  expect(await output('consume keyed --match 7 --key base64 --format %k:%v')).toBe('Nw==:a\n');
  expect(JSON.parse(await output('consume keyed --match 8 --key json'))).toMatchObject({
    key: 8,
    value: 'b',
  });
});

describe('with MQTT messages in two topics', () => {
  beforeAll(async () => {
    await output('publish north/a:1/temp -5 -q 1');
    await output('pub -t north/a:1/state on -q 1');
    await output('pub south/b/temp 7 -q 1');
  });

  it.each([
    ['consume north/a:1/temp', ['-5']],
    ['consume north/#', ['-5', 'on']],
    ['consume +/+/temp', ['-5', '7']],
    ['consume +/+/temp -f -n 2', ['-5', '7']],
    ['consume north -n 1', ['-5']],
    ['tail north -n 1 -c 1', ['on']],
    ['tail +/+/temp -f -c 2', ['-5', '7']],
  ])('%s', async (command, values) => {
    expect((await output(`${command} --format %v`)).trim().split('\n').sort()).toEqual(values);
  });

  it('the limit covers all topics of a filter', async () => {
    for (const flags of ['-n 1', '-n 1 -f'])
      expect(await output(`consume +/+/temp ${flags} --format %o`)).toBe('0\n');
  });

  it('a filter without a topic is an error', async () => {
    expect(await runCommand(hub, 'consume east/#')).toMatchObject({
      exitCode: 1,
      err: expect.stringContaining('No topic stores'),
    });
  });

  it.each([
    ['topic ls --search north --json', 'topics list --search north --output json'],
    ['group list --json', 'groups list --output json'],
    ['consume south --json', 'consume south'],
    ['subscribe south/# -v -c 1 --from earliest', 'sub south/# -c 1 --from earliest'],
    ['sub south/# --json -c 1 --from earliest', 'sub south/# -o json -c 1 --from earliest'],
  ])('%s is %s', async (alias, command) => {
    expect(await output(alias)).toBe(await output(command));
  });

  it('produce --json describes only the input', async () => {
    expect(await output('produce described --json', '{"value":"a"}')).toBe('1 record\n');
  });
});

it('takes ls, version, host:port and --port', async () => {
  expect(await output(`topics ls -o json --search wide --admin ${new URL(hub.url).host}`)).toBe(
    await output('topics list --output json --search wide'),
  );
  expect(await output('version')).toBe(await output('--version'));
  await output(`pub a -m x --url ${new URL(hub.url).host} -p ${mqttPortOf(hub)}`);
});

it.each([
  ['consume a -t b 1', /too many arguments/],
  ['consume a 5 --from-beginning', /only one of/],
  ['consume a -1h --folow', /unknown option '--folow'/],
  ['consume a:1 -p 2', /already names a partition/],
  ['topics create a -c retention.ms=1GiB', /"7d"/],
  ['pub -h localhost -t a -m x', /--url/],
  ['pub a/b -h localhost --message x', /--url/],
  ['pub a/b -h localhost', /--url/],
  ['publish a/b -h localhost', /--url/],
  ['pub a/b -m two words', /cannot be combined/],
  ['pub -t a -t b', /only one --topic/],
  ['consume a/#/b', /filter/],
  ['consume a -n 0', /1 or more/],
])('%s is a usage error', async (command, message) => {
  expect(await runCommand(hub, command)).toMatchObject({ exitCode: 2, err: expect.stringMatching(message) });
});

it.each(['produce', 'offsets', 'topics describe', 'topics create', 'groups reset g --to earliest -t'])(
  '%s names the Kafka topic when given an MQTT topic',
  async (command) => {
    expect((await runCommand(hub, `${command} plant/7/temp`, 'x')).err).toContain('Kafka topic "plant"');
  },
);

describe('control characters', () => {
  const text = '\x1b[2J\x9b\x7f';
  const escaped = '\\u001b[2J\\u009b\\u007f';
  beforeAll(async () => {
    await output(`pub control -r -q 1 -m ${text}`);
  });

  it.each([
    'sub control -c 1',
    'sub control -c 1 -o json',
    'consume control',
    'consume control --format %v',
    'retained ls',
  ])('are escaped on a terminal by %s', async (command) => {
    expect((await runCommand(hub, command, '', { columns: 200 })).out).toContain(escaped);
  });

  it('are unchanged in a pipe', async () => {
    expect((await runCommand(hub, 'sub control -c 1')).out).toBe(`control ${text}\n`);
  });

  it('are escaped in metric labels', async () => {
    await hub.commit('a\r\0\n"', 'control', 0, 0);
    expect((await hub.call('/metrics')).text).toContain(String.raw`{group="a\\u000d\\u0000\n\""}`);
  });
});

it('formats a table of 200,000 rows', () => {
  const rows = Array.from({ length: 200_000 }, (_, row) => [row, 'x']);
  const lines = table(['N', 'V'], rows).split('\n');
  expect([lines[0], lines[200_000]]).toEqual(['N       V', '199999  x']);
});
