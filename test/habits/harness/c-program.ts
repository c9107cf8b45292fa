// Compiles the C clients in `test/habits/clients/`.
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { run } from '../../helpers/child.ts';
import { cacheDirectory, ensureCached } from '../../interop/cache.ts';

/** Returns the path of the compiled program. `flags` name its libraries, such as `-lpaho-mqtt3cs`. */
export async function cProgram(name: string, ...flags: string[]): Promise<string> {
  const source = join(import.meta.dirname, '..', 'clients', `${name}.c`);
  const headers = readdirSync(dirname(source)).filter((file) => file.endsWith('.h'));
  const texts = [source, ...headers.map((file) => join(dirname(source), file))].map((file) =>
    readFileSync(file),
  );
  const options = ['-std=gnu23', '-O1', ...flags];
  const hash = createHash('sha256').update(Buffer.concat(texts)).update(options.join(' ')).digest('hex');
  const directory = join(cacheDirectory, `habit-${name}-${hash.slice(0, 12)}`);
  await ensureCached(directory, async (partial) => {
    await run('cc', ['-o', join(partial, name), source, ...options]);
    return undefined;
  });
  return join(directory, name);
}
