// Runs the unchanged program of docs/guides/alarms.md, on the fleet that the page sets up.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { connectAsync, type IClientOptions, type MqttClient } from 'mqtt';
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import { substitutePorts, Terminal } from '../interop/terminal.ts';
import { examplesOf } from './worked-examples.ts';

const MINUTE = 60_000;
/** Minute 0 of each case. */
const START_MS = Math.floor(Date.now() / MINUTE - 180) * MINUTE;

const directory = temporaryDirectory();
const ports = await substitutePorts();
const terminal = new Terminal(directory.path, ports, 900_000);
const shell = (command: string) =>
  terminal.perform({ kind: 'command', command, mode: 'succeeds', prints: [] });
const read = (file: string) => readFileSync(join(terminal.directory, file), 'utf8').trim();
let program: Child;
let admin: MqttClient;
let markerCount = 0;

const connect = (login: IClientOptions = { username: 'admin', password: read('admin.password') }) =>
  connectAsync(`mqtts://localhost:${ports.get(8883)}`, {
    protocolVersion: 5,
    reconnectPeriod: 0,
    ca: read('ca.pem'),
    ...login,
  });

async function startProgram(): Promise<void> {
  program = terminal.start('exec node alarms.mts');
  await program.waitFor(/watching/);
}

async function killProgram(): Promise<void> {
  program.kill('SIGKILL');
  await program.finished;
}

beforeAll(async () => {
  const [steps] = examplesOf(readFileSync('docs/guides/alarms.md', 'utf8')).values();
  for (const step of steps)
    await (step.kind === 'command' && step.mode === 'keeps running'
      ? startProgram()
      : terminal.perform(step));
  admin = await connect();
}, 300_000);

afterAll(async () => {
  admin?.end(true);
  if (program) await killProgram();
  await terminal.close();
  directory.remove();
});

/** One reading a minute, from minute `from` to minute `to`. */
const series = (from: number, to: number, celsius: number | ((minute: number) => number)) =>
  Array.from({ length: to - from + 1 }, (_, index) => ({
    time: START_MS + (from + index) * MINUTE,
    celsius: typeof celsius === 'number' ? celsius : celsius(from + index),
  }));

const upload = (unit: string, ...lists: ReturnType<typeof series>[]) =>
  admin.publishAsync(`readings/${unit}`, JSON.stringify(lists.flat()), { qos: 1 });

/** Sends a message for each reading, with its time in seconds as the property. */
async function report(unit: string, ...lists: ReturnType<typeof series>[]): Promise<void> {
  for (const { time, celsius } of lists.flat()) {
    const properties = { userProperties: { 'polylog.timestamp': String(time / 1000) } };
    await admin.publishAsync(`readings/${unit}`, JSON.stringify({ celsius }), { qos: 1, properties });
  }
}

/** All notifications so far. A new unit's alarm shows that the program has judged every earlier reading. */
async function notifications(): Promise<{ unit: string; text: string }[]> {
  const marker = `marker-${++markerCount}`;
  const all: { unit: string; text: string }[] = [];
  const reader = await connect();
  reader.on('message', (topic, payload) => {
    const { warm, since, time } = JSON.parse(String(payload));
    const [from, to] = [since, time].map((timeMs) => (timeMs - START_MS) / MINUTE);
    all.push({ unit: topic.split('/')[1], text: `${warm ? 'warm' : 'cool'} ${from}-${to}` });
  });
  await reader.subscribeAsync('$replay/earliest/alarms/#', { qos: 1, rh: 2 });
  await upload(marker, series(0, 10, 20));
  await until('the marker has its alarm', () => all.some(({ unit }) => unit === marker));
  await reader.endAsync();
  return all;
}

const alarmsOf = async (name: string) =>
  (await notifications()).flatMap(({ unit, text }) => (unit === name ? text : []));

it('ignores an open door, and notifies once of a long excursion and once of its end', async () => {
  await report('door', series(0, 4, 4), series(5, 14, 12), series(15, 19, 4));
  expect(await alarmsOf('door')).toEqual([]);
  await report('door', series(20, 50, 12), series(51, 55, 4));
  expect(await alarmsOf('door')).toEqual(['warm 20-30']);
  await report('door', series(56, 70, 4));
  expect(await alarmsOf('door')).toEqual(['warm 20-30', 'cool 51-56']);
});

it('neither raises nor clears an alarm for a value that hovers at the limit', async () => {
  const hovering = (minute: number) => (minute % 3 === 0 ? 8 : 8.1);
  await report('hover', series(0, 30, hovering), series(31, 41, 9), series(42, 80, hovering));
  expect(await alarmsOf('hover')).toEqual(['warm 31-41']);
});

it('gives both notifications, with their true times, for an excursion that is over when it is uploaded', async () => {
  await upload('late', series(0, 9, 4), series(10, 40, 12), series(41, 60, 4));
  expect(await alarmsOf('late')).toEqual(['warm 10-20', 'cool 41-46']);
});

it('sorts in a backlog that arrives behind a live reading', async () => {
  await admin.publishAsync('readings/backlog', '{"celsius":4}', { qos: 1 });
  expect(await alarmsOf('backlog')).toEqual([]);
  await report('backlog', series(100, 130, 12), series(131, 170, 4));
  expect(await alarmsOf('backlog')).toEqual(['warm 100-110', 'cool 131-136']);
});

it('restarts the count after a long gap, which clears no alarm', async () => {
  await report('gap', series(0, 8, 12), series(24, 34, 12), series(35, 35, 4), series(90, 94, 4));
  expect(await alarmsOf('gap')).toEqual(['warm 24-34']);
});

it("applies each unit's own limit", async () => {
  await admin.publishAsync('limits/freezer', '-18', { qos: 1, retain: true });
  for (const unit of ['freezer', 'fridge']) await upload(unit, series(0, 10, -5));
  expect([await alarmsOf('freezer'), await alarmsOf('fridge')]).toEqual([['warm 0-10'], []]);
});

it('skips malformed readings, and those of a wrong clock', async () => {
  for (const payload of ['', 'warm', 'null', '[null,{"celsius":"hot"},{"celsius":12,"time":"soon"}]'])
    await admin.publishAsync('readings/odd', payload, { qos: 1 });
  await upload('odd', series(-3000, -2980, 12), series(3000, 3020, 12));
  const inIso = series(0, 10, 12).map(({ time, celsius }) => ({
    celsius,
    time: new Date(time).toISOString(),
  }));
  await admin.publishAsync('readings/odd', JSON.stringify(inIso), { qos: 1 });
  expect(await alarmsOf('odd')).toEqual(['warm 0-10']);
  await program.waitFor(/readings\/odd: unusable reading/);
});

it('shows customers only their own alarms', async () => {
  await shell('polylog devices add truck-1 truck-2 && polylog devices assign truck-1 --customer acme');
  await shell('echo long-enough-secret | polylog users create acme/ann');
  const ann = await connect({ username: 'acme/ann', password: 'long-enough-secret' });
  const topics: string[] = [];
  ann.on('message', (topic) => topics.push(topic));
  await ann.subscribeAsync('alarms/+/warm', { qos: 1 });
  for (const unit of ['truck-2', 'truck-1']) await upload(unit, series(0, 10, 12));
  await until('the alarm arrives', () => topics.includes('alarms/truck-1/warm'));
  expect(topics).toEqual(['alarms/truck-1/warm']);
  await ann.endAsync();
});

async function killHub(): Promise<void> {
  admin.end(true);
  await terminal.perform({ kind: 'stop', signal: 'SIGKILL' });
}

it.each([
  ['program', killProgram, startProgram],
  [
    'hub',
    () =>
      killHub()
        .then(() => shell('polylog start'))
        .then(async () => (admin = await connect())),
    async () => {},
  ],
])('repeats and misses nothing through a kill of the %s', async (name, kill, resume) => {
  // More retained messages than a client has in flight, which must all precede the replay.
  const units = Array.from({ length: 300 }, (_, index) => `${name}-${index}`);
  await Promise.all(units.map((unit) => upload(unit, series(0, 10, 12))));
  await admin.publishAsync(`limits/${name}-oven`, '200', { qos: 1, retain: true });
  await upload(`${name}-oven`, series(0, 20, 180));
  await report(`${name}-rising`, series(0, 6, 12));
  const before = await notifications();
  expect(before.filter(({ unit }) => units.includes(unit))).toHaveLength(units.length);
  await kill();
  await report(`${name}-rising`, series(7, 12, 12));
  await report(units[0], series(11, 20, 4));
  await resume();
  await notifications();
  const added = (await notifications()).slice(before.length).filter(({ unit }) => !unit.startsWith('marker'));
  expect(added.map(({ unit, text }) => `${unit} ${text}`).sort()).toEqual([
    `${name}-0 cool 11-16`,
    `${name}-rising warm 0-10`,
  ]);
});
