// Entry point of `npm run bench:release`; see test/bench/README.md. Fails if a build is much slower than a release.
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { OWN_CHECKOUT, temporaryDirectory } from '../../helpers/hub-process.ts';
import { keepDefaultIoThreads } from '../../helpers/io-threads.ts';
import { LAST_RELEASE, releasedProgram } from '../../release/released-program.ts';
import { builtProgramOf } from '../paired/other-checkout.ts';
import { printLine } from '../report.ts';
import { formatNumber } from '../statistics.ts';
import { AREAS, type Area } from './areas.ts';
import { judgeLoads, type Row } from './regressions.ts';

const { values } = parseArgs({
  options: {
    build: { type: 'string', default: OWN_CHECKOUT },
    release: { type: 'string', default: LAST_RELEASE },
    only: { type: 'string', default: '' },
  },
});
const only = new RegExp(values.only);
const areas = AREAS.map((area) => ({
  ...area,
  loads: area.loads.filter((load) => only.test(`${area.name}: ${load}`)),
})).filter(({ loads }) => loads.length > 0);
if (areas.length === 0) throw new Error(`No load's name matches "${values.only}".`);

async function checkoutOf(directoryOrCommit: string): Promise<string> {
  const program = existsSync(directoryOrCommit)
    ? builtProgramOf(directoryOrCommit)
    : await releasedProgram(directoryOrCommit);
  return resolve(program, '..', '..', '..');
}
const build = await checkoutOf(values.build);
const release = await checkoutOf(values.release);

/** The builds take turns to go first. */
async function measure(area: Area, loads: readonly string[], run: number): Promise<Row[]> {
  const ordered = <Item>(pair: Item[]) => (run % 2 === 0 ? pair : pair.toReversed());
  const scratch = temporaryDirectory();
  const [own, released] = ordered(
    await area.measure(ordered([build, release]), loads, scratch.path).finally(scratch.remove),
  );
  return own!.flatMap(({ value, ...row }, index) => {
    const other = released![index]!.value;
    if (value !== undefined && other !== undefined) return { ...row, own: value, released: other };
    printLine(`| ${area.name}: ${row.load} | ${row.figure} | | | | 0 | Not reported: stolen CPU time |`);
    return [];
  });
}

keepDefaultIoThreads();
printLine(`| Load | Figure | Build | ${values.release} | Ratio | Runs | Verdict |\n|${'---|'.repeat(7)}`);
let passed = 0;
let failed = 0;
for (const area of areas) {
  if ((await area.supports?.(release)) === false) {
    printLine(`| ${area.name} | | | | | 0 | The release lacks this feature |`);
    continue;
  }
  try {
    for (const row of await judgeLoads(area.loads, (loads, run) => measure(area, loads, run))) {
      const { load, figure, own, released, runs, isRegression } = row;
      const ratio = released > 0 ? (own / released).toFixed(2) : '';
      const cells = [
        figure,
        formatNumber(own),
        formatNumber(released),
        ratio,
        runs,
        isRegression ? 'WORSE' : 'ok',
      ];
      printLine(`| ${area.name}: ${load} | ${cells.join(' | ')} |`);
      if (isRegression) failed++;
      else passed++;
    }
  } catch (error) {
    failed++;
    printLine(`The area "${area.name}" could not be measured: ${(error as Error).message}`);
  }
}
printLine(`\n${passed} passed, ${failed} failed`);
process.exit(failed > 0 ? 1 : 0);
