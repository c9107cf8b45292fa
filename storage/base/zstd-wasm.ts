// The reference zstd library as WebAssembly, for platforms without a native build, such as 32-bit ARM.
//
// This calls the C functions of the package's Emscripten module. The package's own wrappers load asynchronously, decode
// only the first of several frames, and allocate whatever size a frame declares.
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { setImmediate } from 'node:timers/promises';

/** The part of the `WebAssembly` global that is used here. Only the DOM's types declare it. */
declare const WebAssembly: {
  Module: new (bytes: Buffer) => object;
  Instance: new (module: object, imports: object) => object;
};

interface EmscriptenModule {
  /** Replaced whenever the memory grows. */
  readonly HEAPU8: Uint8Array;
  instantiateWasm?: (imports: object, receive: (instance: object) => void) => void;
  init(): void;
  _malloc(bytes: number): number;
  _free(address: number): void;
  _ZSTD_isError(result: number): number;
  _ZSTD_compressBound(bytes: number): number;
  _ZSTD_compress(output: number, capacity: number, input: number, bytes: number, level: number): number;
  _ZSTD_decompress(output: number, capacity: number, input: number, bytes: number): number;
}

type ZstdFunction = (output: number, capacity: number, input: number, bytes: number) => number;
type Operation = (input: Buffer, parameter: number) => Buffer;
type DeferredOperation = (input: Buffer, parameter: number) => Promise<Buffer>;

/** ZSTD_error_memory_allocation in zstd_errors.h. A failed call returns the negated code. */
const MEMORY_ALLOCATION_ERROR = 64;
const SINGLE_SEGMENT_BIT = 0x20;
const WINDOW_LOG_MIN = 10;

export function loadWasmZstd(): Record<'encodeSync' | 'decodeSync', Operation> &
  Record<'encode' | 'decode', DeferredOperation> {
  const module = instantiate();
  const encodeSync: Operation = (content, level) =>
    withoutContentSize(
      call(module, content, module._ZSTD_compressBound(content.length), (...buffers) =>
        module._ZSTD_compress(...buffers, level),
      ),
      content.length,
    );
  const decodeSync: Operation = (frames, contentBytesMax) =>
    call(module, frames, contentBytesMax, (...buffers) => module._ZSTD_decompress(...buffers));
  return { encodeSync, decodeSync, encode: deferred(encodeSync), decode: deferred(decodeSync) };
}

/**
 * Rewrites the frame header (RFC 8878 §3.1.1.1) to the form that the native library writes and compressed segments
 * require: a descriptor of 0 and a window size. The frame has no dictionary ID or checksum.
 */
function withoutContentSize(frame: Buffer, contentBytes: number): Buffer {
  const descriptor = frame[4]!;
  const isSingleSegment = (descriptor & SINGLE_SEGMENT_BIT) !== 0;
  const blocksStart = (isSingleSegment ? 5 : 6) + [isSingleSegment ? 1 : 0, 2, 4, 8][descriptor >> 6]!;
  const windowLog = Math.max(WINDOW_LOG_MIN, Math.ceil(Math.log2(contentBytes)));
  const window = isSingleSegment ? (windowLog - WINDOW_LOG_MIN) << 3 : frame[5]!;
  return Buffer.concat([frame.subarray(0, 4), Buffer.of(0, window), frame.subarray(blocksStart)]);
}

/** Lets the event loop run between the blocks of a long job. */
function deferred(operation: Operation): DeferredOperation {
  return async (input, parameter) => {
    await setImmediate();
    return operation(input, parameter);
  };
}

function instantiate(): EmscriptenModule {
  const require = createRequire(import.meta.url);
  const directory = dirname(require.resolve('@bokuweb/zstd-wasm'));
  const module: EmscriptenModule = require(join(directory, 'zstd.js')).Module;
  // The module is shared with an application that uses the same package.
  if (module.HEAPU8 !== undefined) return module;
  const compiled = new WebAssembly.Module(readFileSync(join(directory, 'zstd.wasm')));
  module.instantiateWasm = (imports, receive) => receive(new WebAssembly.Instance(compiled, imports));
  module.init();
  return module;
}

function call(module: EmscriptenModule, input: Buffer, capacity: number, run: ZstdFunction): Buffer {
  const bytes = input.length + capacity;
  const address = bytes < 2 ** 31 ? module._malloc(bytes + 1) : 0;
  if (address === 0) throw new RangeError(`zstd cannot allocate ${bytes} bytes`);
  try {
    module.HEAPU8.set(input, address);
    const output = address + input.length;
    const result = run(output, capacity, address, input.length);
    if (result === -MEMORY_ALLOCATION_ERROR) throw new RangeError('zstd cannot allocate its context');
    if (module._ZSTD_isError(result) !== 0) throw new Error(`zstd error ${-result}`);
    return Buffer.from(module.HEAPU8.slice(output, output + result).buffer);
  } finally {
    module._free(address);
  }
}
