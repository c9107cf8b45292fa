// Locates and links the other checkout of a comparison.
import { cpSync, existsSync, readdirSync, symlinkSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { OWN_CHECKOUT, programOf } from '../../helpers/hub-process.ts';

export function builtProgramOf(checkout: string): string {
  if (!existsSync(checkout)) throw new Error(`The checkout ${checkout} does not exist.`);
  const program = programOf(resolve(checkout));
  if (!existsSync(program)) throw new Error(`${program} does not exist. Run "npm run build" in ${checkout}.`);
  return program;
}

/** Fills `directory` with links to `checkout` and a copy of this checkout's tests, so that both builds run the same code. */
export function linkWithOwnTests(checkout: string, directory: string): void {
  builtProgramOf(checkout);
  cpSync(join(OWN_CHECKOUT, 'test'), join(directory, 'test'), { recursive: true });
  for (const name of readdirSync(checkout))
    if (name !== 'test') symlinkSync(resolve(checkout, name), join(directory, name));
}
