// Lets V8 inline more code into one optimized function. The paths of a request and of a publish consist of many small
// functions, which exhaust the default budget of 920 bytes of bytecode.
import { setFlagsFromString } from 'node:v8';

const INLINED_BYTECODE_BYTES_MAX = 2000;

/** Affects the whole process, so an embedded hub must not call it. An explicit flag takes precedence. */
export function raiseInliningBudget(): void {
  if (/max[-_]inlined[-_]bytecode/.test(process.execArgv.join(' '))) return;
  setFlagsFromString(`--max-inlined-bytecode-size-cumulative=${INLINED_BYTECODE_BYTES_MAX}`);
}
