// Keeps process.nextTick on its fast path. V8 discards the hidden class of Node's tick objects if none is alive during a
// full collection, and from then on builds each one through the runtime. Every socket read schedules a tick.
import { createHook } from 'node:async_hooks';

const retainedTicks: object[] = [];

/** Keeps one tick object alive. An async hook is the only public way to reach one. */
export function retainTickShape(): void {
  const hook = createHook({ init: (_id, _type, _triggerId, tick) => retainedTicks.push(tick) }).enable();
  process.nextTick(() => {});
  hook.disable();
}
