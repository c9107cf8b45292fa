// Writes the snapshot of public names. Run it once, in a built checkout of the release, and format the result:
//   npx tsx test/release/make-surface.ts RELEASE
import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { loadEntryPoints } from './entry-points.ts';
import { CHECKOUT, collectSurface, snapshotPath } from './surface.ts';

const [release] = process.argv.slice(2);
assert(release, 'Usage: make-surface.ts RELEASE');
const surface = await collectSurface(await loadEntryPoints(CHECKOUT));
writeFileSync(snapshotPath(release), JSON.stringify(surface, null, 2), { flag: 'wx' });
