// Node's timer functions as they were at load time. An application's tests may replace the global ones with fake timers,
// which would stop an embedded hub's flushes. Only the simulation replaces these.
export const timers: {
  setImmediate(callback: () => void): unknown;
  readonly setTimeout: typeof setTimeout;
  readonly clearTimeout: typeof clearTimeout;
} = { setImmediate, setTimeout, clearTimeout };
