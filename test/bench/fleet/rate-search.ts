// Searches for the highest multiple of the steady rate that a system sustains.

const FIRST_FACTOR = 5;
const STEP = 1.25;
/** The result is within this ratio of a factor that was not sustained. */
const PRECISION = 1.06;

/**
 * Raises the factor in steps, and then bisects. Each factor that passes is the highest so far. Only a second failure
 * counts, so that one pause does not decide the result.
 * @returns zero if no factor down to about 1 is sustained
 */
export async function searchHighestFactor(
  isSustained: (factor: number) => Promise<boolean>,
): Promise<number> {
  let passed = 0;
  for (let factor = FIRST_FACTOR, failures = 0; failures < 2; factor *= STEP) {
    if (await isSustained(factor)) [passed, failures] = [factor, 0];
    else failures++;
  }
  for (let factor = FIRST_FACTOR / STEP; passed === 0 && factor >= 1; factor /= STEP)
    if (await isSustained(factor)) passed = factor;
  for (let failed = passed * STEP; failed > passed * PRECISION;) {
    const factor = Math.sqrt(passed * failed);
    if ((await isSustained(factor)) || (await isSustained(factor))) passed = factor;
    else failed = factor;
  }
  return passed;
}
