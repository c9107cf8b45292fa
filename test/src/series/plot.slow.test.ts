// Runs the dashboard's loader against a hub, without a browser.
import { expect, it, onTestFinished, vi } from 'vitest';
import { appendReadings, openSeriesHub, T0 } from './fixture.ts';

it("loads a plot if the hub does not know the browser's time zone", async () => {
  const hub = await openSeriesHub();
  onTestFinished(async () => {
    vi.unstubAllGlobals();
    vi.restoreAllMocks();
    await hub.stop();
  });
  await appendReadings((await hub.createTopic('plant'))[0], [{ topic: 'plant/a', timeMs: T0, value: '7' }]);
  const { fetch } = globalThis;
  vi.stubGlobal('fetch', (path, init) => fetch(`${hub.url}/${path}`, init));
  vi.stubGlobal('location', { hash: '' });
  vi.stubGlobal('addEventListener', () => {});
  vi.spyOn(Intl.DateTimeFormat.prototype, 'resolvedOptions').mockReturnValue({
    timeZone: 'America/New_Zone',
  });
  const { loadPlot } = await import('../../../src/dashboard/plots/load.ts');
  const query = { filters: ['plant/a'], field: '', from: `${T0}`, to: `${T0 + 1000}` };
  const plots = [];
  for await (const plot of loadPlot(query, new AbortController().signal)) plots.push(plot);
  expect(plots.at(-1).series).toMatchObject([{ points: [{ last: 7 }] }]);
});
