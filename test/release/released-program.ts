// Builds an earlier release from the repository's history.
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from '../interop/cache.ts';

export const LAST_RELEASE = 'd9077a55';

const REPOSITORY = join(import.meta.dirname, '..', '..');
const BUILD_TIMEOUT_MS = 600_000;

/** Returns the path of the release's `polylog` script. The clone must contain the commit. */
export async function releasedProgram(commit: string): Promise<string> {
  const directory = join(cacheDirectory, `release-${commit}`);
  await ensureCached(directory, async (partial) => {
    const archive = join(partial, 'source.tar');
    await run('git', ['archive', '--output', archive, commit], { workingDirectory: REPOSITORY });
    const options = { workingDirectory: partial, timeoutMs: BUILD_TIMEOUT_MS };
    await run('tar', ['-xf', archive], options);
    // The package's prepare script builds dist/.
    await run('npm', ['ci', '--prefer-offline', '--no-audit'], options);
    return undefined;
  });
  return join(directory, 'dist', 'command', 'main.cjs');
}
