// Fixes how far the heap grows between full garbage collections, because V8's own choice errs both ways. With many
// devices it lets the heap quadruple. With bulk data it may allow only 8 MiB, which socket read buffers use up at once,
// so that a follower spends half its CPU time on full collections.
import { setFlagsFromString } from 'node:v8';

const GROWTH_PERCENT = 150;

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function fixOldGenerationGrowth(): void {
  if (/heap[-_]growing/.test(process.execArgv.join(' '))) return;
  setFlagsFromString(`--heap-growing-percent=${GROWTH_PERCENT}`);
}
