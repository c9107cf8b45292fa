import { afterAll, beforeAll, expect, it } from 'vitest';
import { setSystemZone } from '../../helpers/system-zone.ts';
import { runCommand } from '../cli/run-command.ts';
import { appendReadings, HOUR, hubToml, MINUTE, openSeriesHub, type SeriesHub, T0 } from './fixture.ts';

let hub: SeriesHub;
beforeAll(async () => {
  hub = await openSeriesHub(hubToml('[mqtt]\nlast_values = true\n'));
  const [partition] = await hub.createTopic('plant');
  await appendReadings(partition, [
    ...Array.from({ length: 600 }, (_, at) => ({
      topic: 'plant/a',
      timeMs: T0 + at * MINUTE,
      value: `{"c":${at === 300 ? 90 : 20}}`,
    })),
    ...Array.from({ length: 1001 }, (_, at) => ({ topic: `plant/many/${at}`, timeMs: T0, value: '1' })),
  ]);
});
afterAll(() => hub.stop());

const series = (args, io = {}) =>
  runCommand(hub, `series ${args} --from ${T0} --to ${T0 + 10 * HOUR}`, '', io);

it('prints a table, JSON and the same CSV as the API', async () => {
  const query = 'plant/a --field c --step 520w';
  expect((await series(query)).out).toMatch(
    /^TOPIC .*\nplant\/a +c +[\d-]+ [\d:]+ +600 +20 +20.1167 +90 +20\n$/,
  );
  expect(JSON.parse((await series(`${query} -o json`)).out).series[0].points).toMatchObject([{ count: 600 }]);
  const { text } = await hub.series({ filter: 'plant/a', field: 'c', step: '520w', from: T0, format: 'csv' });
  for (const flag of ['--format', '--output'])
    expect((await series(`${query} ${flag} csv`)).out).toBe(`\uFEFF${text}`);
});

it('draws a chart that fits the terminal and keeps a single spike', async () => {
  const lines = (await series('plant/a --field c --chart', { columns: 60 })).out.split('\n');
  expect(lines[1]).toMatch(/^90 ┤ {28}█$/);
  expect(lines[10]).toMatch(/^20 ┤▄{28}█▄{27}$/);
  expect(Math.max(...lines.map(({ length }) => length))).toBe(60);
});

it('explains an empty result, and fails for a partial one', async () => {
  expect(await series('plant/a')).toMatchObject({
    exitCode: 0,
    out: '',
    err: expect.stringMatching(/^600 values .* --field '\*'/),
  });
  expect(await series('plant/many/+')).toMatchObject({
    exitCode: 1,
    err: expect.stringContaining('more than 1000 series'),
  });
});

it.each(['', 'CST-8', 'America/Chicago'])(
  'starts --from today at local midnight with TZ="%s"',
  async (zone) => {
    setSystemZone(zone);
    const midnights = [new Date().setHours(0, 0, 0, 0)];
    const { out } = await runCommand(hub, 'series plant/a --from today -o json');
    expect([...midnights, new Date().setHours(0, 0, 0, 0)]).toContain(JSON.parse(out).fromMs);
  },
);

it('suggests a wildcard when `last` finds no topic', async () => {
  expect(await runCommand(hub, 'last plant')).toMatchObject({
    err: expect.stringContaining("use 'plant/#'"),
  });
  expect(await runCommand(hub, 'last plant/a')).toMatchObject({ err: '' });
});
