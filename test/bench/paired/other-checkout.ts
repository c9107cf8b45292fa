// Locates the other checkout of a comparison.
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { programOf } from '../../helpers/hub-process.ts';

export function builtProgramOf(checkout: string): string {
  if (!existsSync(checkout)) throw new Error(`The checkout ${checkout} does not exist.`);
  const program = programOf(resolve(checkout));
  if (!existsSync(program)) throw new Error(`${program} does not exist. Run "npm run build" in ${checkout}.`);
  return program;
}
