// Applies the lifetimes of waiting commands to the status of one command.
import type { CommandLifetimes } from '../../port/devices.ts';
import type { Context } from '../client.ts';
import { isQueuedByMqtt } from '../fleet/commands/forecast.ts';

export function commandLifetimes({ forecasts, sessions, dispatchers }: Context): CommandLifetimes {
  return {
    async durationMs(command, clientId) {
      const { lifetime } = forecasts;
      const keptMs = lifetime.durationMs(command.stamp, false);
      const queuedMs = lifetime.durationMs(command.stamp, true);
      if (queuedMs <= keptMs || clientId === undefined) return Math.max(keptMs, queuedMs);
      const stored = await sessions.peek(clientId).catch(() => undefined);
      return stored === undefined || isQueuedByMqtt(stored, command, command.topic) ? queuedMs : keptMs;
    },

    keptMs: ({ stamp }) => forecasts.lifetime.durationMs(stamp, false),

    async end({ stamp }) {
      await forecasts.finalize(stamp);
      return forecasts.lifetime.isFinal(stamp, false);
    },

    async stillWaits(command, clientId) {
      const stored = await sessions.peek(clientId);
      const forecast = stored && (await forecasts.of(clientId, stored, true));
      if (forecast === undefined) return false;
      let waits = false;
      const isRead = await dispatchers.queues.visitPositions([command], (item) => {
        waits = forecast(item) === 'send';
        return true;
      });
      return waits || !isRead;
    },
  };
}
