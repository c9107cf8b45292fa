import { expect, test } from 'vitest';
import { CommandQueue } from '../../protocols/mqtt/fleet/commands/command-queue.ts';
import { expectCommands, POLL, startFleet } from '../end-to-end/added-fleet.ts';
import { newDirectory, spyOn } from '../src/backup/points/fixture.ts';
import { send, wake } from './traffic.ts';

test.each([
  [0, true],
  [1, true],
  [1, false],
])('a device keeps nothing of its finished commands, at QoS %i with clean: %s', async (qos, clean) => {
  const fleet = await startFleet(newDirectory(), 'keep_commands = true');
  await fleet.add('pump');
  await send(fleet, 'pump/relay', ['ON', 'OFF'], { hasReceipt: true });
  const claims = spyOn(CommandQueue.prototype, 'claim');
  const device = await wake(fleet, 'pump', qos, { clean });
  await expectCommands(device, 'ON', 'OFF');
  const [{ sender, session }] = claims.mock.contexts;
  const parts = () => [session.commands.held, sender.lookAhead, sender.retained, session.receipts];
  await expect.poll(() => parts().filter(Boolean).length, POLL).toBe(0);

  await send(fleet, 'pump/relay', 'again', { hasReceipt: true });
  await expectCommands(device, 'again');
  const outcome = qos === 0 ? 'sent' : 'acknowledged';
  await fleet.expectReceipts('pump', ...['ON', 'OFF', 'again'].map((id) => `${id} ${outcome}`));
  await expect.poll(() => parts().filter(Boolean).length, POLL).toBe(0);
});
