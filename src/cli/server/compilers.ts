// Tunes V8's optimizing compilers: for speed, or with little memory, for size.
import { setV8Option } from './v8-options.ts';

/** The paths of a request and of a publish consist of many small functions, which exhaust the default of 920 bytes. */
const INLINED_BYTECODE_BYTES_MAX = 2000;

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function tuneCompilers(isMemorySmall: boolean): void {
  if (/max[-_]inlined[-_]bytecode|maglev/.test(process.execArgv.join(' '))) return;
  // The C allocator keeps each compiler thread's peak. With Maglev and more inlining, that adds 15 to 30 MiB.
  if (isMemorySmall) setV8Option('--no-maglev');
  else setV8Option(`--max-inlined-bytecode-size-cumulative=${INLINED_BYTECODE_BYTES_MAX}`);
}
