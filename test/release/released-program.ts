// Builds an earlier release from the repository's history.
import { join } from 'node:path';
import { run } from '../helpers/child.ts';
import { cacheDirectory, ensureCached } from '../interop/cache.ts';

export const LAST_RELEASE = '9824508f';
/** Version 0.8.0, which has neither kept commands nor the other features of cluster level 9. */
export const LEVEL_8_RELEASE = '36d686c2';
/** Version 0.7.0, which has neither added devices nor the other features of cluster level 8. */
export const LEVEL_7_RELEASE = 'cc2b5241';
/** Version 0.6.0, which has arrival stamps, but not the features of cluster level 7. */
export const LEVEL_6_RELEASE = '33eefbcc';
/** Version 0.5.0, which has no arrival stamps. */
export const LEVEL_5_RELEASE = '94673f31';
/** Version 0.4.0, which knows neither trials nor the features of cluster level 5. */
export const LEVEL_4_RELEASE = '20cf921e';
/** Version 0.3.0, which knows neither merged segments, last values nor the features of cluster level 4. */
export const LEVEL_3_RELEASE = '9767107f';
/** Version 0.2.0, which knows neither format version 5 nor the features of cluster level 3. */
export const LEVEL_2_RELEASE = 'a0536218';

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
