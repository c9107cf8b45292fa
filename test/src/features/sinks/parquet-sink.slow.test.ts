// The engine and the Parquet writer on one hub. Each case has its own topic, sink and directory.
import {
  chmodSync,
  chownSync,
  globSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { parquetMetadata } from 'hyparquet';
import { afterAll, afterEach, beforeAll, expect, it, onTestFinished, vi } from 'vitest';
import { DirectoryTarget } from '../../../../src/backup/targets/directory.ts';
import { Archive } from '../../../../src/features/sinks/writers/parquet/archive.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startHub, type TestHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { filesOf, rowsOf } from '../../../helpers/parquet-files.ts';
import { eventually } from '../../../helpers/wait.ts';
import { startLink, startMockS3 } from '../../backup/targets/s3-servers.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { startReloadable } from '../../lifecycle/reloadable-hub.ts';
import { publish, reloadSinks, untilView, viewOf } from './sink-hub.ts';

vi.setConfig({ testTimeout: 60_000 });

const STATE_TOML = '[topics]\nstate_partitions = 1\n';
const NUMBERS =
  'columns = [{ name = "offset", from = "offset" }, { name = "n", from = "value", type = "int64" }]';
const directory = temporaryDirectory();
const clock = new SkippingClock();
// Each UTC day has its own files, so a case must not span midnight.
clock.skewMs = new Date().setUTCHours(12, 0, 0, 0) - Date.now();
let node: TestHub;

beforeAll(async () => {
  node = await startHub(directory.path, STATE_TOML, { clock });
});
afterEach(async () => {
  vi.restoreAllMocks();
  await reloadSinks(node.broker, '');
});
afterAll(async () => {
  await node.stop();
  directory.remove();
});

const lakeOf = (name: string) => join(directory.path, `lake-${name}`);
const tomlOf = (name: string, extra = '', url = `file://${lakeOf(name)}`, topic = name) =>
  `[[sink]]\nname = "${name}"\ntopics = ["${topic}"]\nurl = "${url}"\nretry_delay_max = "50ms"\n${extra}\n`;

async function run(name: string, extra = '', url?: string, topic?: string): Promise<void> {
  mkdirSync(lakeOf(name), { recursive: true });
  await reloadSinks(node.broker, tomlOf(name, extra, url, topic));
}

async function command(line: string, { adminUrl, mqttPort } = node) {
  const environment = { POLYLOG_ADMIN: adminUrl, POLYLOG_MQTT: `mqtt://127.0.0.1:${mqttPort}` };
  const { out, err } = await captureCommand(line, '', { environment });
  return out + err;
}

const write = (topic: string, ...values: string[]) => publish(node.broker.hub, topic, values);
const until = (name: string, expected: object) => untilView(node.broker, name, expected);
const untilError = (name: string, text: string) => until(name, { error: expect.stringContaining(text) });
const flush = async (name: string) => expect(await command(`sinks flush ${name}`)).toContain('are stored');
const numbersOf = async (name: string) => (await rowsOf(lakeOf(name), name)).map(({ n }) => Number(n));

/** Fails the puts of matching keys, before or after they take effect. */
function failPuts(pattern: RegExp, when: 'before' | 'after') {
  const { put } = DirectoryTarget.prototype;
  return vi.spyOn(DirectoryTarget.prototype, 'put').mockImplementation(async function (key, ...rest) {
    if (when === 'after' || !pattern.test(key)) await put.call(this, key, ...rest);
    if (pattern.test(key)) throw new Error('the disk is full');
  });
}

it('writes a file 15 minutes after its first record arrived, without a problem meanwhile', async () => {
  await write('timed', '1', '2');
  await run('timed', NUMBERS);
  await until('timed', { state: 'running', lag: 2, waiting: 2 });
  expect(await command('status')).not.toContain('sink "timed"');
  expect(await command('sinks list')).toContain('Records that wait for the next file: 2.');
  const metrics = await (await fetch(`${node.adminUrl}/metrics`)).text();
  expect(metrics).toMatch(/sink_lag\{sink="timed"\} 0\n.*sink_waiting_records\{sink="timed"\} 2\n/s);

  clock.skip(14 * 60_000);
  await reloadSinks(node.broker, '');
  await run('timed', NUMBERS);
  await write('timed', '3');
  await until('timed', { waiting: 3, written: 0 });
  clock.skip(60_000);
  await until('timed', { written: 3, lag: 0, waiting: 0 });
  expect(filesOf(lakeOf('timed'), 'timed')).toEqual([
    expect.stringMatching(/^timed\/date=\d{4}-\d\d-\d\d\/0-/),
  ]);
  expect(await numbersOf('timed')).toEqual([1, 2, 3]);
});

it('does not wait when enough has arrived', async () => {
  await run('large');
  for (let count = 0; count < 70; count++) await write('large', 'x'.repeat(1_000_000));
  await eventually(() => expect(viewOf(node.broker, 'large').written).toBeGreaterThan(60));
});

it('gives up rejected records without splitting the file, and writes a redriven record once', async () => {
  await write('typed', '{"a":1,"b":1}', '{"a":"x","b":2}', '{"a":3}', '{"skip":1}', '{"a":4.5}', '{"a":5}');
  const keys = (field: string) =>
    `columns = [{ name = "offset", from = "offset" }, { name = "n", from = "value.${field}", type = "int64" }]\n` +
    'where = "a"\ndead_letter_topic = "typed-rejected"';
  const full = failPuts(/\/000000000002$/, 'before');
  await run('typed', keys('a'));
  expect(await command('sinks test typed')).toMatch(/is writable.*2 rejected.*"4.5" is not a whole number/s);
  expect(await command('sinks flush typed')).toContain('the disk is full');
  await until('typed', { state: 'retrying', written: 0, lag: 6, waiting: 0 });
  full.mockRestore();
  await until('typed', { state: 'running', written: 3, filtered: 1, deadLettered: 2, lag: 0 });
  expect(await numbersOf('typed')).toEqual([1, 3, 5]);
  expect(filesOf(lakeOf('typed'), 'typed')).toHaveLength(1);
  expect(node.broker.hub.topics.partition('typed-rejected', 0)!.highWatermark).toBe(2);

  await run('typed', keys('b'));
  await flush('typed');
  const lostResponse = failPuts(/\.parquet$/, 'after');
  await command('sinks redrive typed');
  await untilError('typed', 'the disk is full');
  lostResponse.mockRestore();
  await until('typed', { state: 'running', lag: 0, undismissed: { deadLetters: 0 } });
  expect((await rowsOf(lakeOf('typed'), 'typed')).map(({ n }) => n)).toEqual([1n, 2n, 3n, null, 5n]);
});

it('reports a rejected record, and counts it as filtered if where excludes it from a redrive', async () => {
  await write('narrowed', '{"n":"x"}', '{"n":1}');
  const columns = 'columns = [{ name = "n", from = "value.n", type = "int64" }]';
  await run('narrowed', columns);
  expect(await command('sinks flush narrowed')).toMatch(/^Rejected records: 1\..*sinks given-up narrowed/);
  expect(await command('sinks flush narrowed')).toBe('The records that were waiting are stored.\n');
  expect(await command('sinks list')).toContain('WRITTEN counts since');
  await run('narrowed', `${columns}\nwhere = "n > 0"`);
  await until('narrowed', { state: 'running', givenUp: 1 });
  await command('sinks redrive narrowed');
  await until('narrowed', { givenUp: 0, lag: 0 });
  expect(viewOf(node.broker, 'narrowed')).toMatchObject({ filtered: 1, undismissed: { lost: 0 } });
});

it('keeps a topic with the name of the state folder apart from it', async () => {
  await write('_polylog', '1');
  await run('clash', NUMBERS, undefined, '_polylog');
  await flush('clash');
  expect(filesOf(lakeOf('clash'), 'topic+_polylog')).toHaveLength(1);
});

it('holds records while it accepts none, and stores those before them', async () => {
  await write('held', '1', ...Array(20).fill('x'));
  await run('held', NUMBERS);
  expect(await command('sinks flush held')).toContain('rejects every record');
  await until('held', { written: 1, held: 20, skipped: 0 });
  expect(await numbersOf('held')).toEqual([1]);
  await command('sinks release held');
  await until('held', { state: 'running', skipped: 20, lag: 0 });
});

it('completes an interrupted commit after its records have left the log, and lists the others as lost', async () => {
  await write('expired', '1', '2');
  const away = failPuts(/\.parquet$/, 'before');
  await run('expired', NUMBERS);
  expect(await command('sinks flush expired')).toContain('the disk is full');
  await write('expired', '3', '4');
  await node.broker.hub.topics.partition('expired', 0)!.deleteRecords(3);
  away.mockRestore();
  await until('expired', { state: 'running' });
  await flush('expired');
  expect(await numbersOf('expired')).toEqual([1, 2, 4]);
  await until('expired', { written: 3, lost: 1 });
});

it('refuses a reset that would repeat rows, and a flush while it is paused', async () => {
  await write('reset', '1', '2');
  await run('reset', NUMBERS);
  await flush('reset');
  await write('reset', '3', '4');
  for (const options of ['--to offset:1', '--to earliest --dry-run'])
    expect(await command(`sinks reset reset ${options}`)).toMatch(/would repeat rows.*another name and url/);
  await command('sinks reset reset --to latest');
  await flush('reset');
  await command('sinks reset reset --to offset:3');
  await command('sinks pause reset');
  expect(await command('sinks flush reset')).toContain('The sink is paused.');
  await command('sinks resume reset');
  await flush('reset');
  expect(await numbersOf('reset')).toEqual([1, 2, 4]);
});

it('treats an empty mount point as an outage, also after a restart, until it is reset', async () => {
  const lake = lakeOf('mount');
  await write('mount', '1');
  await run('mount', NUMBERS);
  await flush('mount');
  renameSync(lake, `${lake}-away`);
  mkdirSync(lake);
  await write('mount', '2');
  expect(await command('sinks flush mount')).toContain('cannot flush');
  await untilError('mount', 'Mount its file system');
  await reloadSinks(node.broker, '');
  await run('mount', NUMBERS);
  await untilError('mount', 'Mount its file system');
  expect(await command('sinks test mount')).toContain('Mount its file system');
  expect(readdirSync(lake)).toEqual([]);
  renameSync(`${lake}-away`, lake);
  await until('mount', { state: 'running' });
  await flush('mount');
  expect(await numbersOf('mount')).toEqual([1, 2]);

  for (const name of readdirSync(lake)) rmSync(join(lake, name), { recursive: true });
  await command('sinks reset mount --to offset:1');
  await flush('mount');
  expect(await numbersOf('mount')).toEqual([2]);
});

it('refuses other columns, another sink and another hub at one location', async () => {
  const url = `file://${lakeOf('owned')}`;
  await write('owned', '1');
  await run('owned', NUMBERS);
  await flush('owned');
  await run('owned', NUMBERS.replace('int64', 'double'));
  await untilError('owned', 'offset int64, n int64');
  await run('second', NUMBERS, url, 'owned');
  await untilError('second', 'belongs to sink "owned"');
  const other = await startHub(lakeOf('second'), STATE_TOML + tomlOf('owned', NUMBERS));
  onTestFinished(() => other.stop());
  expect(await command('sinks test owned', other)).toContain('belongs to another hub');
  await publish(other.broker.hub, 'owned', ['2']);
  expect(await command('sinks flush owned', other)).toContain('belongs to another hub');
  expect(await numbersOf('owned')).toEqual([1]);
});

it('continues a folder of release 0.12.0 in nanoseconds, and moves to a new one without a repeat', async () => {
  const columns = 'columns = [{ name = "at", from = "value", type = "timestamp" }]';
  const owner = {
    version: 1,
    clusterId: node.broker.hub.cluster.clusterId,
    sink: 'nanos',
    columns: ['at timestamp'],
  };
  mkdirSync(join(lakeOf('nanos'), '_polylog'), { recursive: true });
  writeFileSync(join(lakeOf('nanos'), '_polylog/owner.json'), JSON.stringify(owner));
  await write('nanos', '1799400000.001');
  await run('nanos', columns);
  await flush('nanos');
  expect(await command('sinks test nanos')).toMatch(/Spark cannot read.*2027-01-08T09:20:00.001Z/s);

  await write('nanos', '1799400000.002');
  await command('sinks pause nanos');
  mkdirSync(lakeOf('micros'));
  await run('nanos', columns, `file://${lakeOf('micros')}`);
  await until('nanos', { state: 'paused', url: expect.stringContaining('micros') });
  await command('sinks reset nanos --to shift:0');
  await command('sinks resume nanos');
  await flush('nanos');
  for (const [name, unit, timeMs] of [
    ['nanos', 'NANOS', 1_799_400_000_001],
    ['micros', 'MICROS', 1_799_400_000_002],
  ]) {
    const bytes = readFileSync(join(lakeOf(name), filesOf(lakeOf(name), 'nanos')[0]));
    expect(parquetMetadata(new Uint8Array(bytes).buffer).schema[1].logical_type.unit).toBe(unit);
    expect(await rowsOf(lakeOf(name), 'nanos')).toMatchObject([{ at: new Date(timeMs) }]);
  }
});

it('dates rows by a reloaded [[readings]] rule, and repeats none of an interrupted commit', async () => {
  const columns = 'rows_from = "value"\ncolumns = [{ name = "at", from = "value.t", type = "timestamp" }]';
  const daysAgo = (days: number) => new Date(clock.now() - days * 86_400_000).toISOString();
  const upload = (...times: string[]) =>
    command(`pub -q 1 -t late/7 -m ${JSON.stringify(times.map((t) => ({ t })))}`);
  await run('late', columns);
  const interrupted = failPuts(/\.parquet$/, 'before');
  const [first, second, third] = [daysAgo(3), daysAgo(2), daysAgo(1)];
  await upload(first);
  expect(await command('sinks flush late')).toContain('the disk is full');
  await run('late', `${columns}\n[[readings]]\nmatch = "late/+"\neach = ""\ntime = "t"`);
  await upload(second, third);
  interrupted.mockRestore();
  await until('late', { state: 'running' });
  await flush('late');
  expect((await rowsOf(lakeOf('late'), 'late')).map(({ at, date }) => [at.toISOString(), date])).toEqual([
    [second, second.slice(0, 10)],
    [third, third.slice(0, 10)],
    [first, daysAgo(0).slice(0, 10)],
  ]);
  expect(await command('sinks test late')).toContain('date is that of "at" for late/+, and otherwise its');
});

it("dates a record without an MQTT topic by the rule for its topic's name, as history does", async () => {
  mkdirSync(lakeOf('keyless'));
  const sink = tomlOf('keyless', 'columns = [{ name = "at", from = "value.t", type = "timestamp" }]');
  const hub = await startReloadable(STATE_TOML + sink);
  await hub.reload(`${STATE_TOML}${sink}[[readings]]\nmatch = "keyless/#"\ntime = "t"`);
  const time = new Date(Date.now() - 2 * 86_400_000).toISOString();
  const day = time.slice(0, 10);
  await publish(hub.broker.hub, 'keyless', [JSON.stringify({ t: time, v: 21 })]);
  expect(await command('series keyless --field v --from -7d --format csv', hub)).toContain(`v,${day}`);
  await command('sinks flush keyless', hub);
  expect(await rowsOf(lakeOf('keyless'), 'keyless')).toMatchObject([{ date: day }]);
});

it('passes tests that overlap, and stays up', async () => {
  await write('twice', '1');
  await run('twice');
  await flush('twice');
  // A whole test runs between the two writes of another.
  const { put } = DirectoryTarget.prototype;
  let inner = '';
  vi.spyOn(DirectoryTarget.prototype, 'put').mockImplementationOnce(async function (...parameters) {
    await put.apply(this, parameters);
    inner = await command('sinks test twice');
  });
  const outer = await command('sinks test twice');
  for (const output of [inner, outer]) expect(output).toContain('is writable');
  expect(viewOf(node.broker, 'twice')).toMatchObject({ state: 'running', failures: 0 });
});

it('refuses an S3 server that ignores or rejects conditional writes', async () => {
  const link = await startLink((await startMockS3()).endpoint);
  await write('loose', '1');
  await run(
    'loose',
    `endpoint = "${link.endpoint}"\naccess_key_id = "id"\nsecret_access_key = "secret"`,
    's3://backups/a',
  );
  expect(await command('sinks test loose')).toContain('ignores If-None-Match');
  expect(await command('sinks flush loose')).toContain('ignores If-None-Match');
  link.refuse = ({ headers }) => 'if-none-match' in headers && [501, 'NotImplemented'];
  await untilError('loose', 'refuses If-None-Match');
});

async function runOnS3(name: string, isVersioned: boolean, extra = '') {
  const server = await startMockS3(isVersioned, true);
  const link = await startLink(server.endpoint);
  await write(name, '1');
  await run(
    name,
    `endpoint = "${link.endpoint}"\naccess_key_id = "id"\nsecret_access_key = "secret"\n${extra}`,
    's3://backups/a',
  );
  await flush(name);
  return { link, oldVersions: server.oldVersions };
}

it.each([
  [403, 'AccessDenied'],
  [400, 'InvalidRequest'],
])('leaves no old version in a bucket, and warns while it refuses that with %s', async (status, code) => {
  const name = `versions-${status}`;
  const { link, oldVersions } = await runOnS3(name, true);
  expect(oldVersions).toEqual([]);
  const deleted = [];
  link.refuse = ({ method, url }) =>
    method === 'DELETE' && deleted.push(url) > 0 && url.includes('versionId') && [status, code];
  await write(name, '2');
  await flush(name);
  await until(name, { state: 'running', written: 2, failures: 0 });
  for (const line of ['status', 'sinks list', `sinks test ${name}`])
    expect(await command(line)).toMatch(/hidden\s+copy/);
  expect(deleted.filter((url) => !url.includes('/_polylog/'))).toEqual([]);
  link.refuse = () => false;
  await write(name, '3');
  await flush(name);
  await until(name, { files: { warning: null } });
});

it('keeps old versions without a warning under old_versions = "keep"', async () => {
  const { oldVersions } = await runOnS3('kept', true, 'old_versions = "keep"');
  expect([oldVersions.length, viewOf(node.broker, 'kept').files.warning]).toEqual([2, null]);
});

it('reads an idle bucket once every two minutes, and is down only after a second failure', async () => {
  const { link } = await runOnS3('idle', false);
  const requests = [];
  let refusals = 0;
  link.refuse = ({ method, url }) => requests.push(`${method} ${url}`) <= refusals && [404, 'NoSuchBucket'];
  const checks = vi.spyOn(Archive.prototype, 'readOwner');
  const pass = async (timeMs: number, count: number) => {
    clock.skip(timeMs);
    await eventually(() =>
      expect(checks.mock.settledResults.filter(({ type }) => type !== 'incomplete')).toHaveLength(count),
    );
  };
  await pass(120_000, 1);
  refusals = 2;
  await pass(120_000, 2);
  await pass(10_000, 3);
  expect(requests).toEqual(Array(3).fill('GET /backups/a/_polylog/owner.json'));
  expect(viewOf(node.broker, 'idle')).toMatchObject({ state: 'running', failures: 0 });
  refusals = Number.POSITIVE_INFINITY;
  await pass(120_000, 4);
  clock.skip(10_000);
  await untilError('idle', 'NoSuchBucket');
  expect(await command('status')).toContain('sink "idle" is not copying');
  expect(await (await fetch(`${node.adminUrl}/metrics`)).text()).toContain('sink_up{sink="idle"} 0');
  refusals = 0;
  await until('idle', { state: 'running' });
  expect(await command('sinks list')).toContain('Recovered from an error');
});

it('stays down after a failed test until it can write', async () => {
  const { link } = await runOnS3('readonly', false);
  link.refuse = ({ method }) => method === 'PUT' && [403, 'AccessDenied'];
  await command('sinks test readonly');
  expect(viewOf(node.broker, 'readonly').state).toBe('retrying');
  await eventually(() => expect(viewOf(node.broker, 'readonly').failures).toBeGreaterThan(3));
  expect(node.logged.join('\n')).not.toMatch(/sink-recovered.*readonly/);
  link.refuse = () => false;
  await until('readonly', { state: 'running' });
});

it('is down without a write when its directory is replaced, and knows the times of its files', async () => {
  const lake = lakeOf('moved');
  await write('moved', '1');
  await run('moved', NUMBERS);
  await until('moved', { waiting: 1, files: { lastAtMs: null } });
  const startMs = clock.now();
  const dueInMs = viewOf(node.broker, 'moved').files.nextAtMs - startMs;
  expect(Math.ceil(dueInMs / 300_000)).toBe(3);
  expect(await command('sinks list')).toContain('The next file is due at');
  await flush('moved');
  const { files } = viewOf(node.broker, 'moved');
  expect([files.lastAtMs >= startMs, files.nextAtMs]).toEqual([true, null]);
  await reloadSinks(node.broker, '');
  await run('moved', NUMBERS);
  await until('moved', { files });
  await command('sinks reset moved --to shift:0');
  await write('moved', '2');
  await until('moved', { files: { lastAtMs: files.lastAtMs } });
  expect(await command('sinks list')).toContain(`written at ${new Date(files.lastAtMs).toISOString()}`);
  await flush('moved');

  renameSync(lake, `${lake}-away`);
  mkdirSync(lake);
  await eventually(() => {
    clock.skip(10_000);
    expect(viewOf(node.broker, 'moved').error).toContain('Mount its file system');
  });
  expect(readdirSync(lake)).toEqual([]);
  renameSync(`${lake}-away`, lake);
  await until('moved', { state: 'running' });
});

it("gives files and folders the directory's group and read permissions", async () => {
  const lake = lakeOf('shared');
  const gid = process.getuid!() === 0 ? 4321 : process.getgroups!().at(-1)!;
  mkdirSync(lake);
  chownSync(lake, -1, gid);
  chmodSync(lake, 0o770);
  await write('-shared', '1');
  await run('shared', '', undefined, '-shared');
  await flush('shared');
  expect(filesOf(lake, 'topic+-shared')).toHaveLength(1);
  for (const path of globSync('**/*', { cwd: lake })) {
    const status = statSync(join(lake, path));
    expect([path, status.mode & 0o777, status.gid]).toEqual([path, status.isFile() ? 0o640 : 0o750, gid]);
  }
});

it('warns of compaction and of a short retention, and leaves nothing behind', async () => {
  await command('topics create risky-a --config cleanup.policy=compact');
  await command('topics create risky-b --config retention.ms=600000');
  await command('topics create risky-c');
  await run('risky', '', undefined, 'risky-*');
  expect(await command('sinks test risky')).toMatch(
    /compaction can remove records of "risky-a" while.*retention can remove records of "risky-b" while/s,
  );
  expect(globSync('_polylog/test*', { cwd: lakeOf('risky') })).toEqual([]);
});
