// Has a built checkout of a release write its data fixtures:
//   node test/release/make-fixtures.ts RELEASE CHECKOUT
import assert from 'node:assert/strict';
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { resolve } from 'node:path';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { startApplication } from './application.ts';
import { packFixture, SHUTDOWNS } from './data-archive.ts';
import { loadEntryPoints } from './entry-points.ts';
import { writeClientState, writeRecords } from './sample-data.ts';

const [release, checkout, childShutdown, childDirectory] = process.argv.slice(2);
assert(release && checkout, 'Usage: make-fixtures.ts RELEASE CHECKOUT');

if (childDirectory === undefined) {
  for (const shutdown of SHUTDOWNS) {
    const directory = temporaryDirectory();
    const exit: unknown[] = await once(
      fork(import.meta.filename, [release, checkout, shutdown, directory.path]),
      'exit',
    );
    assert.deepEqual(exit, shutdown === 'killed' ? [null, 'SIGKILL'] : [0, null]);
    packFixture(release, shutdown, directory.path);
    directory.remove();
  }
} else {
  const entryPoints = await loadEntryPoints(resolve(checkout));
  // Two runs, so that there are two leader epochs and LevelDB has both a table file and a write-ahead log.
  const firstRun = await startApplication(entryPoints, childDirectory);
  await writeRecords(firstRun);
  await firstRun.stop();
  const application = await startApplication(entryPoints, childDirectory);
  await writeClientState(application);
  if (childShutdown === 'killed') process.kill(process.pid, 'SIGKILL');
  await application.stop();
  process.exit(0);
}
