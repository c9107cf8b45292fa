// Entry point of `npm run bench:feeds`; see test/bench/README.md. Shows how steady feeds recover from one stall.
import { writeFileSync } from 'node:fs';
import { basename, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { killChildrenExcept } from '../../helpers/child.ts';
import { OWN_CHECKOUT, takeUnexpectedExits, temporaryDirectory } from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { integerOption } from '../fleet/options.ts';
import { builtProgramOf } from '../paired/other-checkout.ts';
import { formatNumber } from '../statistics.ts';
import { NO_LATENCY, repeatIfStolen } from '../stolen-time.ts';
import { Feed, PROMPT_LAG_MS } from './feed.ts';
import { startFeedHub } from './feed-hub.ts';
import { FEED_ROWS, type FeedRow } from './rows.ts';

const SILENCE_MS_MAX = 3000;
const COLUMNS = [
  'Feed',
  'Build',
  'Messages/s',
  'Final lag (ms)',
  'Peak lag (ms)',
  'Longest silence (ms)',
  'CPU per delivery (ns)',
  'Recovers',
  'Stolen time (%)',
];

const { values } = parseArgs({
  options: {
    checkout: { type: 'string', multiple: true, default: [OWN_CHECKOUT] },
    only: { type: 'string', default: '' },
    secured: { type: 'boolean', default: false },
    'rates-from': { type: 'string' },
    percent: { type: 'string' },
    seconds: { type: 'string', default: '14' },
    json: { type: 'string' },
  },
});
const { checkout: checkouts, secured, 'rates-from': reference } = values;
values.percent ??= reference === undefined ? '100' : '80';
const percent = integerOption(values, 'percent', 1);
const seconds = integerOption(values, 'seconds', 6);
for (const checkout of checkouts) builtProgramOf(checkout);
const rows = FEED_ROWS.filter(({ name }) => new RegExp(values.only).test(name));
if (rows.length === 0) throw new Error(`No row's name matches "${values.only}".`);

const printRow = (cells: readonly string[]) => process.stdout.write(`| ${cells.join(' | ')} |\n`);

async function withFeed<Result>(
  checkout: string,
  row: FeedRow,
  measure: (feed: Feed) => Promise<Result>,
): Promise<Result> {
  const directory = temporaryDirectory();
  try {
    const hub = await startFeedHub(directory.path, builtProgramOf(checkout), secured, row.screens + 2);
    return await Feed.open(hub, row).then(measure).finally(hub.close);
  } finally {
    for (const report of takeUnexpectedExits()) process.stderr.write(`${report}\n`);
    await killChildrenExcept(new Set());
    directory.remove();
  }
}

keepDefaultIoThreads();
printRow(COLUMNS);
printRow(COLUMNS.map(() => '---'));
const results: object[] = [];
for (const row of rows) {
  const fullRate =
    reference === undefined ? row.rate : await withFeed(reference, row, (feed) => feed.findSustainedRate());
  const rate = Math.ceil((fullRate * percent) / 100);
  if (rate === 0) throw new Error(`${reference} delivered nothing in the row ${row.name}.`);
  for (const checkout of checkouts) {
    const { result, stolenPercent, isDisturbed } = await repeatIfStolen(() =>
      withFeed(checkout, row, (feed) => feed.runWithStall(rate, 1000 * seconds)),
    );
    const { finalLagMs, peakLagMs, longestSilenceMs, ...costs } = result;
    const lags = { finalLagMs, peakLagMs, longestSilenceMs };
    const recovers = finalLagMs <= PROMPT_LAG_MS && longestSilenceMs < SILENCE_MS_MAX;
    const timed = (cell: string) => (isDisturbed ? NO_LATENCY : cell);
    printRow([
      row.name,
      basename(resolve(checkout)),
      formatNumber(rate),
      ...Object.values(lags).map(formatNumber).map(timed),
      formatNumber(1000 * costs.cpuMicrosecondsPerDelivery),
      timed(recovers ? 'yes' : 'no'),
      formatNumber(stolenPercent),
    ]);
    const figures = { ...costs, stolenPercent, ...(!isDisturbed && { ...lags, recovers }) };
    results.push({ row: row.name, checkout, secured, rate, ...figures });
    if (values.json !== undefined) writeFileSync(values.json, `${JSON.stringify(results, undefined, 2)}\n`);
  }
}
