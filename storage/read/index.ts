// The part of the store that a worker thread needs to read a FileSpan. It does not load LevelDB.
export { freeBuffer } from '../base/free-buffer.ts';
export { AttributeFilter } from '../format/attribute-filter.ts';
export { BatchCursor } from '../format/batch-cursor.ts';
export { prepareSpan } from './span-file.ts';
export { SpanReader } from './span-reader.ts';
