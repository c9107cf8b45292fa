// The hub checks its directory before each call that takes a path. A mount between the check and the call goes unnoticed,
// so a test that expects an untouched disk must not mount it during a background write.
import { onTestFinished, vi } from 'vitest';
import { nextTurn } from '../../../storage/base/event-loop.ts';
import { DirectoryFence } from '../../../storage/log-dirs/directory-fence.ts';

/** Call before the hubs start. The returned function runs a synchronous change while no such call is pending. */
export function trackPathCalls(): (change: () => void) => Promise<void> {
  let pending = 0;
  const { guard } = DirectoryFence.prototype;
  const spy = vi.spyOn(DirectoryFence.prototype, 'guard').mockImplementation(function (inner) {
    const guarded = guard.call(this, inner);
    for (const name of ['open', 'mkdir', 'rename', 'unlink', 'removeTree']) {
      const call = guarded[name];
      guarded[name] = (...args) => {
        pending++;
        return call(...args).finally(() => pending--);
      };
    }
    return guarded;
  });
  onTestFinished(() => spy.mockRestore());
  return async (change) => {
    while (pending > 0) await nextTurn();
    change();
  };
}
