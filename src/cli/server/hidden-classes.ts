// Keeps process.nextTick and setImmediate optimized. Every socket read schedules a tick, and every flush an immediate.
import { createHook } from 'node:async_hooks';
import { retainHiddenClass } from '../../../storage/base/hidden-class.ts';

export function retainEventLoopClasses(): void {
  retainHiddenClass(setImmediate(() => {}));
  // An async hook is the only public way to reach a tick object.
  const hook = createHook({ init: (_id, _type, _triggerId, tick) => retainHiddenClass(tick) }).enable();
  process.nextTick(() => {});
  hook.disable();
}
