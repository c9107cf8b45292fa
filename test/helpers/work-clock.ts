// A deterministic clock for the scheduler of bulk work: time passes only when it is read.
const READING_MS = 0.02;

export function countingClock(readingMs = READING_MS): () => number {
  let readings = 0;
  return () => ++readings * readingMs;
}
