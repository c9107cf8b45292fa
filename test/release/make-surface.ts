// Writes the snapshot of documented names. Run it in a built checkout of the release, and format the result:
//   node test/release/make-surface.ts
import { writeFileSync } from 'node:fs';
import { documentedNames } from './documented-names.ts';
import { loadEntryPoints } from './entry-points.ts';
import { CHECKOUT, collectSurface, SNAPSHOT_PATH } from './surface.ts';

const surface = await collectSurface(await loadEntryPoints(CHECKOUT));
writeFileSync(SNAPSHOT_PATH, JSON.stringify(documentedNames(surface, CHECKOUT), null, 2));
