import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { logLongTurns, MainThreadTime } from '../../../src/metrics/main-thread.ts';
import { processRegistry } from '../../../src/metrics/metrics.ts';
import { nextSlice } from '../../../storage/base/scheduler.ts';
import { turns } from '../../helpers/turns.ts';
import { useWorkClock } from '../../helpers/work-turns.ts';

it('includes the CPU time from before the first scrape', async () => {
  const { user, system } = process.cpuUsage();
  const [, seconds] = /^process_cpu_seconds_total (.+)$/m.exec(await processRegistry().metrics());
  expect(Number(seconds)).toBeGreaterThanOrEqual((user + system) / 1e6);
});

it('counts time under documented kinds, and logs long turns at a limited rate', async () => {
  let nowMs = 0;
  useWorkClock(() => nowMs);
  const events: unknown[] = [];
  logLongTurns({ info: (...event) => void events.push(event) }, () => nowMs);
  for (const durationMs of [100, 300, 400, 700]) {
    await nextSlice('backup');
    nowMs += durationMs;
    await turns(1);
  }
  expect(events).toEqual(
    [300, 700].map((ms) => ['long-turn', { durationMs: ms, kind: 'backup', kindMs: ms }]),
  );

  const seconds: Record<string, number> = {};
  new MainThreadTime().collect({
    add: (_name, value, labels) => void Object.assign(seconds, { [labels!.kind!]: value }),
    addHistogram() {},
  });
  expect(seconds).toMatchObject({ backup: 1.5, produce: 0, other: expect.any(Number) });
  const page = readFileSync('docs/operations/troubleshooting.md', 'utf8');
  expect(Object.keys(seconds).filter((kind) => !page.includes(`\`${kind}\``))).toEqual([]);
});
