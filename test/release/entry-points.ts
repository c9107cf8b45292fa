// Loads a built checkout through the `exports` of its package.json, as an application would.
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as aedes from '../../src/aedes/aedes-store.ts';
import type * as polylog from '../../src/polylog.ts';

export interface EntryPoints {
  readonly polylog: typeof polylog;
  readonly aedes: typeof aedes;
}

export async function loadEntryPoints(checkout: string): Promise<EntryPoints> {
  const { resolve } = createRequire(join(checkout, 'package.json'));
  const load = (name: string) => import(pathToFileURL(resolve(name)).href);
  return { polylog: await load('polylog'), aedes: await load('polylog/aedes') };
}
