import { expect, it, onTestFinished, vi } from 'vitest';
import { LocalSessions } from '../../../../protocols/mqtt/server/standalone/local-sessions.ts';
import type { BridgeOptions } from '../../../../protocols/port/index.ts';
import { serve } from '../front-end-fixture.ts';

it("checks a bridge's ownership only once on a single node", async () => {
  // A bridge that is not owned never starts, so it needs no remote broker.
  const coordinates = vi.spyOn(LocalSessions.prototype, 'coordinates').mockReturnValue(false);
  onTestFinished(() => coordinates.mockRestore());
  const { hub } = await serve({ bridges: [{ name: 'up' } as BridgeOptions] });
  hub.clock.advance(60_000);
  expect(coordinates).toHaveBeenCalledTimes(1);
});
