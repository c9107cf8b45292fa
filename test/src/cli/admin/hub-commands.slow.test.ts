// Output and exit codes of the admin and client commands against a real hub.
import { execFileSync, spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { runCommandLine } from '../../../../src/cli/program.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { closedAddress } from '../../../helpers/ports.ts';
import { type AdminFixture, openAdmin } from '../../admin/admin-fixture.ts';

const unreachable = await closedAddress();

let admin: AdminFixture;
beforeAll(async () => {
  const mqtt = '[[listener]]\nname = "mqtt"\nprotocol = "mqtt"\nbind = "127.0.0.1:0"\n';
  const webSocket = '[[listener]]\nname = "ws"\nprotocol = "mqtt-ws"\nbind = "127.0.0.1:0"\n';
  const rule = '[[mapping]]\nmatch = "plant/{site}/#"\ntopic = "plant-{site}"\n';
  admin = await openAdmin({ toml: `${mqtt}${webSocket}${rule}` });
});
afterAll(() => admin.close());

interface Result {
  readonly exitCode: number;
  readonly out: string;
  readonly err: string;
}

async function run(
  argv: readonly string[],
  input = '',
  readLines = Number.POSITIVE_INFINITY,
): Promise<Result> {
  const output = { out: '', err: '' };
  let lines = 0;
  const exitCode = await runCommandLine(argv, {
    out: (text) => {
      output.out += text;
    },
    write: async (text) => {
      output.out += text;
      return ++lines < readLines;
    },
    err: (text) => {
      output.err += text;
    },
    input: (async function* () {
      yield Buffer.from(input);
    })(),
    environment: { POLYLOG_ADMIN: admin.url },
    workingDirectory: '/',
  });
  return { exitCode, ...output };
}

const outputOf = async (argv: readonly string[], input = ''): Promise<string> => {
  const { exitCode, out, err } = await run(argv, input);
  expect([exitCode, err]).toEqual([0, '']);
  return out;
};

const json = async (argv: readonly string[]): Promise<unknown[]> =>
  (await outputOf([...argv, '--output', 'json']))
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line));

describe('topics', () => {
  it('are created, listed, described, altered, expanded and deleted', async () => {
    expect(
      await outputOf(['topics', 'create', 'fresh', '--partitions', '2', '--config', 'retention.ms=86400000']),
    ).toMatch(
      /^TOPIC +PARTITIONS.*\nfresh +2 .*\n\nCONFIG +VALUE +SOURCE\nretention\.ms +86400000 +topic\n$/,
    );
    expect(await json(['topics', 'list', '--search', 'fresh'])).toMatchObject([
      { topic: 'fresh', partitions: 2 },
    ]);
    const alter = [
      'topics',
      'alter',
      'fresh',
      '--unset',
      'retention.ms',
      '--config',
      'max.message.bytes=2000',
    ];
    expect((await outputOf(alter)).split('\n')).toHaveLength(7);
    const [described] = (await json(['topics', 'describe', 'fresh'])) as [
      { config: { name: string; value: string }[] },
    ];
    const changed = described.config.filter(({ name }) =>
      ['retention.ms', 'max.message.bytes'].includes(name),
    );
    expect(changed.map(({ value }) => value).sort()).toEqual(['2000', '604800000']);
    expect(await json(['topics', 'add-partitions', 'fresh', '3'])).toMatchObject([{ partitions: 3 }]);
    expect((await outputOf(['topics', 'add-partitions', 'fresh', '4'])).split('\n')).toHaveLength(3);
    expect(await outputOf(['topics', 'delete', 'fresh'])).toBe('Deleted topic fresh.\n');
    expect(await json(['topics', 'list', '--search', 'fresh'])).toEqual([]);
  });

  it.each([
    [['topics', 'describe', 'nothing'], 1, /topic "nothing" does not exist/],
    [['topics', 'create', 'a/b'], 2, /a topic name may contain only/],
    [['topics', 'alter', 'nothing'], 2, /Nothing to change/],
    [['topics', 'create', 'b', '--partitions', 'two'], 2, /non-negative integer/],
    [['topics', 'create', 'b', '--config', 'retention'], 2, /name=value/],
    [['topics', 'list', '--admin', `http://${unreachable}`], 3, /cannot be reached/],
  ] as const)('%j: exit %i with a message on stderr', async (argv, expected, message) => {
    const { exitCode, out, err } = await run(argv);
    expect([exitCode, out]).toEqual([expected, '']);
    expect(err).toMatch(message);
  });
});

describe('produce and consume', () => {
  const lines = (text: string): { value: unknown; partition: number; offset: number }[] =>
    text
      .split('\n')
      .filter((line) => line !== '')
      .map((line) => JSON.parse(line));

  beforeAll(async () => {
    await outputOf(['topics', 'create', 'log', '--partitions', '2']);
    await outputOf(['produce', 'log', '--partition', '0'], 'one\ntwo\nthree\n');
    await outputOf(['produce', 'log', '--partition', '1', '--key', 'k', '--header', 'h=1'], 'four');
  });

  it('reports the record count and partitions', async () => {
    const [output] = await json(['produce', 'other', '--output', 'json']);
    expect(output).toEqual({ topic: 'other', records: 0, partitions: [] });
    expect(await outputOf(['produce', 'other'], 'a\nb\n')).toBe('2 records\n');
  });

  it('reports the line number of invalid JSON', async () => {
    const { exitCode, err } = await run(['produce', 'other', '--json'], '\n{"value":"a"}\n{"value":');
    expect([exitCode, err]).toEqual([1, expect.stringMatching(/^after 1 record: line 3: is not JSON/)]);
  });

  it.each([
    [['log'], ['one', 'two', 'three', 'four']],
    [
      ['log', 'start:end'],
      ['one', 'two', 'three', 'four'],
    ],
    [['log', 'end'], []],
    [
      ['log', '-1'],
      ['three', 'four'],
    ],
    [['log:0', '1:2'], ['two']],
    [
      ['log:0', '1'],
      ['two', 'three'],
    ],
    [
      ['log:0', 'start:+2'],
      ['one', 'two'],
    ],
    [
      ['log:0', '@2020-01-01T00:00:00Z:end'],
      ['one', 'two', 'three'],
    ],
    [['log', '@2020-01-01:@2020-01-02'], []],
    [['log', '--match', 'k'], ['four']],
    [['log', '--contains', 'hre'], ['three']],
    [['log:0', '--limit', '1'], ['one']],
  ] as const)('consume %j', async (argv, expected) => {
    const values = lines(await outputOf(['consume', ...argv])).map(({ value }) => value);
    expect(values.sort()).toEqual([...expected].sort());
  });

  it('applies --key, --value and --format', async () => {
    const [record] = lines(await outputOf(['consume', 'log:1', '--key', 'hex', '--value', 'base64']));
    expect(record).toMatchObject({
      key: '6b',
      keyEncoding: 'hex',
      value: 'Zm91cg==',
      valueEncoding: 'base64',
    });
    expect(await outputOf(['consume', 'log:1', '--format', '%t:%p:%o %k=%v %h%%'])).toBe(
      'log:1:0 k=four h=1%\n',
    );
  });

  it('prints CSV with one header, exact values and no formulas', async () => {
    const records = [
      { key: '=A1', value: '{"temp":"47","n":9007199254740993}', headers: [{ name: 'h', value: '1' }] },
      { key: 'küche', value: '-3.5' },
    ].map((record) => JSON.stringify({ ...record, partition: 0, timestampMs: 1788273000000 }));
    await outputOf(['produce', 'sheet', '--json'], `${records.join('\n')}\n`);
    const header =
      '\uFEFFtimeUtc,timestampMs,topic,partition,offset,mqttTopic,key,value,keyEncoding,valueEncoding,headers\r\n';
    const start = '2026-09-01 14:30:00,1788273000000,sheet,0';
    const first = `${start},0,,'=A1,"{""temp"":""47"",""n"":9007199254740993}",utf8,utf8,"[{""name"":""h"",""value"":""1"",""valueEncoding"":""utf8""}]"\r\n`;
    const csv = (...argv) => outputOf(['consume', 'sheet', '--format', 'csv', ...argv]);
    expect(await csv('--value', 'json')).toBe(`${header}${first}${start},1,,küche,-3.5,utf8,utf8,\r\n`);
    expect(await csv('--where', 'temp > 40')).toBe(header + first);
    expect(await csv('--where', 'temp > 40', '--follow', '-n', '1')).toBe(header + first);
    expect(await csv('--where', 'temp > 50')).toBe(header);
    expect((await run(['consume', 'nothing', '--format', 'csv'])).out).toBe('');
  });

  it('round-trips 64-bit integers exactly', async () => {
    await outputOf(['produce', 'numbers'], '{"n":9007199254740993}\n');
    const printed = await outputOf(['consume', 'numbers', '--value', 'json']);
    expect(printed).toContain('"value":{"n":9007199254740993}');
    expect(await outputOf(['produce', 'copy', '--json'], printed)).toBe('1 record\n');
    expect(await outputOf(['consume', 'copy', '--format', '%v'])).toBe('{"n":9007199254740993}\n');
  });

  it("resumes from a group's offsets and commits the printed records", async () => {
    expect(lines(await outputOf(['consume', 'log', '--group', 'readers', '--limit', '2']))).toHaveLength(2);
    expect(lines(await outputOf(['consume', 'log', '--group', 'readers'])).map(({ value }) => value)).toEqual(
      ['three', 'four'],
    );
    expect(await outputOf(['consume', 'log', '--group', 'readers'])).toBe('');
    const [group] = (await json(['groups', 'describe', 'readers'])) as [{ partitions: { lag: number }[] }];
    expect(group.partitions.map(({ lag }) => lag)).toEqual([0, 0]);
  });

  it('prints new records with --follow', async () => {
    const following = run(['consume', 'log:0', '2', '--follow', '--limit', '2']);
    await outputOf(['produce', 'log', '--partition', '0'], 'later\n');
    expect(lines((await following).out).map(({ value }) => value)).toEqual(['three', 'later']);
  });

  it('exits 0 when stdout closes', async () => {
    const { exitCode, err } = await run(['consume', 'log:0'], '', 1);
    expect([exitCode, err]).toEqual([0, '']);
  });

  it.each([
    [['consume', 'nothing'], 1, /topic "nothing" does not exist/],
    [['consume', 'log:9'], 1, /no partition 9/],
    [['consume', 'log', 'a:b:c'], 2, /It must be from:to/],
    [
      ['consume', 'log', 'noon'],
      2,
      /^range: "noon" is not a time \(one of start, end, [^;()]*\(an offset\)[^;]*\)$/m,
    ],
    [['consume', 'log', '--value', 'xml'], 2, /Allowed choices/],
    [['consume', 'log', '--follow', '--group', 'g'], 2, /cannot be combined with --follow/],
    [['produce', 'log', '--json'], 0, /^$/],
    [['offsets', 'log', '--at', '4711'], 2, /neither a Unix time/],
    [['offsets', 'log', '--at', 'noon'], 2, /^at: "noon" is not a time \(one of earliest, [^;]*\)$/m],
  ] as const)('%j: exit %i', async (argv, expected, message) => {
    const { exitCode, err } = await run(argv);
    expect(exitCode).toBe(expected);
    expect(err).toMatch(message);
  });

  it('produce --json reports the line number of an invalid record', async () => {
    const { exitCode, err } = await run(['produce', 'log', '--json'], '{"value":"a"}\n{"valeu":"b"}\n');
    expect(exitCode).toBe(1);
    expect(err).toMatch(/^line 2: .*valeu/);
  });

  it('offsets prints partition bounds and time lookups', async () => {
    expect(
      await outputOf(['offsets', 'log:'.slice(0, 3), '--at', 'earliest,max-timestamp', '--partition', '1']),
    ).toMatch(/^PARTITION +START +END .*EARLIEST +MAX-TIMESTAMP\n1 +0 +1 /);
  });
});

describe('groups', () => {
  it('are listed, reset and deleted', async () => {
    await outputOf(['topics', 'create', 'read', '--partitions', '1']);
    await outputOf(['produce', 'read'], 'a\nb\nc\n');
    await admin.commit('g', 'read', 0, 2);
    expect(await outputOf(['groups', 'list'])).toMatch(/^GROUP +STATE[\s\S]*\ng +empty +0/);
    expect(await outputOf(['groups', 'reset', 'g', '--to', 'shift:-1', '--dry-run'])).toMatch(
      /AFTER \(DRY RUN\)\nread +0 +2 +1\n$/,
    );
    expect(await outputOf(['groups', 'reset', 'g', '--to', 'earliest', '--topic', 'read'])).toMatch(
      /AFTER\nread +0 +2 +0\n$/,
    );
    expect(await outputOf(['groups', 'describe', 'g'])).toMatch(/\nread +0 +0 +3 +3 +/);
    expect(await outputOf(['groups', 'delete', 'g'])).toBe('Deleted group g.\n');
    expect((await run(['groups', 'describe', 'g'])).err).toMatch(/group "g" does not exist/);
    expect((await run(['groups', 'reset', 'g', '--to', 'noon'])).exitCode).toBe(2);
    expect((await run(['groups', 'reset', 'g'])).exitCode).toBe(2);
  });
});

describe('MQTT', () => {
  it('lists are empty without clients', async () => {
    for (const command of ['clients', 'sessions', 'retained']) {
      expect(await json([command, 'list'])).toEqual([]);
      expect((await outputOf([command, 'list'])).split('\n')).toHaveLength(2);
    }
  });

  it.each([
    [['clients', 'show', 'nobody'], /nobody/],
    [['clients', 'kick', 'nobody'], /nobody/],
    [['sessions', 'show', 'nobody'], /nobody/],
    [['sessions', 'delete', 'nobody'], /nobody/],
    [['retained', 'clear', 'a/#/b'], /filter/],
  ] as const)('%j prints an error', async (argv, message) => {
    const { exitCode, err } = await run(argv);
    // An unknown client is a failure; an invalid filter is a usage error.
    expect(exitCode).toBe(argv[2] === 'nobody' ? 1 : 2);
    expect(err).toMatch(message);
  });

  it('retained messages are listed and cleared', async () => {
    const body = { topic: 'plant/7/temp', payload: '21', retain: true, qos: 1 };
    await admin.call({ method: 'POST', path: '/api/v1/mqtt/publish', body });
    expect(await json(['retained', 'list', 'plant/#'])).toMatchObject([
      { topic: 'plant/7/temp', value: '21' },
    ]);
    expect(await outputOf(['retained', 'clear', 'plant/#'])).toBe('1 cleared\n');
  });

  it('mapping lists rules and resolves names', async () => {
    expect(await outputOf(['mapping', 'list'])).toMatch(/plant\/\{site\}\/# +plant-\{site\}/);
    expect(await json(['mapping', 'resolve', 'plant/7/temp'])).toMatchObject([
      { topic: 'plant-7', key: 'plant/7/temp' },
    ]);
    expect(await json(['mapping', 'resolve', 'plant/+/#'])).toMatchObject([{ asked: 'filter' }]);
    expect(await json(['mapping', 'resolve', 'x', '--record', '--key', 'x/y'])).toMatchObject([
      { mqttTopic: 'x/y' },
    ]);
  });
});

describe('sub and pub', () => {
  const url = (): string => {
    const listener = admin.broker.listeners().find(({ protocol }) => protocol === 'mqtt');
    return `mqtt://127.0.0.1:${listener?.port}`;
  };

  it('sub replays published and retained messages', async () => {
    const pub = (...argv: string[]) => outputOf(['pub', '--url', url(), '--qos', '1', ...argv]);
    await pub('rooms/1', '-m', 'cold');
    await pub('rooms/1', '-m', 'warm', '--retain', '--property', 'unit=none');
    const subscribed = ['sub', '--url', url(), 'rooms/#', '--from', 'earliest', '--count', '2', '--new-only'];
    expect(await outputOf(subscribed)).toBe('rooms/1 cold\nrooms/1 warm\n');
    const retained = await outputOf(['sub', '--url', url(), 'rooms/#', '--count', '1', '--output', 'json']);
    expect(JSON.parse(retained)).toEqual({
      topic: 'rooms/1',
      payload: 'warm',
      payloadEncoding: 'utf8',
      qos: 0,
      retain: true,
      userProperties: { unit: 'none' },
    });
  });

  it('warns when --from has a time of day without a zone', async () => {
    await outputOf(['pub', '--url', url(), '--qos', '1', 'zones/1', '-m', 'x']);
    const sub = ['sub', '--url', url(), 'zones/#', '--count', '1', '--from'];
    expect(await outputOf([...sub, '2020-01-01T10:00Z'])).toBe('zones/1 x\n');
    expect(await run([...sub, '2020-01-01T10:00'])).toEqual({
      exitCode: 0,
      out: 'zones/1 x\n',
      err: expect.stringContaining('has no time zone'),
    });
  });

  it('publishes over WebSocket and counts the connection as mqtt-ws', async () => {
    const listener = admin.broker.listeners().find(({ protocol }) => protocol === 'mqtt-ws');
    await outputOf([
      'pub',
      '--url',
      `ws://127.0.0.1:${listener?.port}/mqtt`,
      '--qos',
      '1',
      'web/1',
      '-m',
      'x',
    ]);
    const { text } = await admin.call('/metrics');
    const counted = (protocol: string) =>
      Number(
        new RegExp(
          `^polylog_connections_total\\{protocol="${protocol}",result="accepted"\\} (\\d+)$`,
          'm',
        ).exec(text)?.[1],
      );
    expect(counted('mqtt-ws')).toBe(1);
    expect(counted('http')).toBeGreaterThan(0);
  });

  it('publishes standard input line by line or as one message', async () => {
    const pub = ['pub', '--url', url(), '--qos', '2', 'lines/in'];
    await outputOf([...pub, '--lines'], 'a\nb');
    await outputOf(pub, 'c\nd');
    const printed = await outputOf([
      'sub',
      '--url',
      url(),
      'lines/#',
      '--qos',
      '2',
      '--from',
      'earliest',
      '--count',
      '3',
    ]);
    expect(printed).toBe('lines/in a\nlines/in b\nlines/in c\nd\n');
  });

  it.each([
    [['sub', 'a/#/b'], 2, /Invalid topic filter "a\/#\/b"/],
    [['sub', '#', '--qos', '3'], 2, /0, 1 or 2/],
    [['sub', '#', '--count', '0'], 2, /1 or more/],
    [
      ['sub', '#', '--from', 'somewhere'],
      2,
      /Subscription rejected: Invalid replay start.*--from takes earliest/,
    ],
    [['pub', 'a/#', '-m', 'x'], 2, /must not be empty or contain wildcards/],
    [['pub', 'a', '-m', 'x', '--url', 'ftp://x'], 2, /Invalid MQTT URL/],
    [['pub', 'a', '-m', 'x', '--url', `mqtt://${unreachable}`], 3, /cannot be reached/],
    [['pub', 'a', '-m', 'x', '--property', 'nothing'], 2, /name=value/],
  ] as const)('%j: exit %i with a message on stderr', async (argv, expected, message) => {
    const { exitCode, out, err } = await run(
      argv.includes('--url' as never) ? argv : [...argv, '--url', url()],
    );
    expect([exitCode, out]).toEqual([expected, '']);
    expect(err).toMatch(message);
  });
});

it('health exits 0 when the hub is ready and 3 when it is unreachable', async () => {
  expect(await outputOf(['health'])).toBe('ready\n');
  expect((await run(['health', '--admin', `http://${unreachable}`])).exitCode).toBe(3);
});

describe('completion', () => {
  it.each(['bash', 'zsh', 'fish'])('%s: has the commands and their options', async (shell) => {
    const script = await outputOf(['completion', shell]);
    for (const word of ['topics', 'add-partitions', 'consume', shell === 'fish' ? '-l follow' : '--follow'])
      expect(script).toContain(word);
  });

  it('zsh: does not shadow the special variables path and words', async () => {
    const script = await outputOf(['completion', 'zsh']);
    expect(script).not.toMatch(/\blocal\b[^\n]*\b(?:path|words)=/);
    // zsh parses an empty pattern as a function definition.
    expect(script).not.toMatch(/^ *\(\) /m);
  });

  const isInstalled = (shell: string): boolean => spawnSync(shell, ['--version']).status === 0;

  async function withScript<Result>(shell: string, use: (file: string) => Result): Promise<Result> {
    const directory = temporaryDirectory();
    const file = path.join(directory.path, `polylog.${shell}`);
    writeFileSync(file, await outputOf(['completion', shell]));
    try {
      return use(file);
    } finally {
      directory.remove();
    }
  }

  it.skipIf(!isInstalled('zsh'))('zsh parses the script (needs zsh)', async () => {
    const read = (file: string) => spawnSync('zsh', ['-f', '-n', file], { encoding: 'utf8' });
    const { status, stderr } = await withScript('zsh', read);
    expect([status, stderr]).toEqual([0, '']);
  });

  it.skipIf(!isInstalled('fish'))('fish completes subcommands and values (needs fish)', async () => {
    const script = "complete -C 'polylog sessions '; complete -C 'polylog topics list --output '";
    const { stdout } = await withScript('fish', (file) =>
      spawnSync('fish', ['--no-config', '-c', `source ${file}; ${script}`], { encoding: 'utf8' }),
    );
    expect(stdout.split('\n')).toEqual(['delete', 'list', 'show', 'json', 'table', '']);
  });

  it('bash completes subcommands', async () => {
    const output = await withScript('bash', (file) => {
      const script = `source ${file}; COMP_WORDS=(polylog topics a); COMP_CWORD=2; _polylog; echo "\${COMPREPLY[*]}"`;
      return execFileSync('bash', ['-c', script], { encoding: 'utf8' });
    });
    expect(output.trim().split(' ').sort()).toEqual(['add-partitions', 'alter']);
  });
});
