import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type FormatFeature, UNTRACKED_FEATURES } from '../../storage/index.ts';

/** The features in a data directory's `node.json`, without those that every start lists. */
export function usedFeatures(dataDirectory: string): FormatFeature[] {
  const { features } = JSON.parse(readFileSync(join(dataDirectory, 'node.json'), 'utf8'));
  return [...new Set<FormatFeature>(features).difference(new Set(UNTRACKED_FEATURES))];
}
