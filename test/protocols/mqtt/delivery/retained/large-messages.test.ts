// A large retained message must not wait for its client outside the memory for output.
import { expect, onTestFinished, test, vi } from 'vitest';
import { RetainedMessages } from '../../../../../protocols/mqtt/delivery/retained/retained-messages.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';

const KIB = 1024;

test('reads a large retained message only when there is room for it', async () => {
  const { client, hub } = await serve({ outputBytesTotalMax: 100 * KIB });
  const names = ['a', 'b', 'c', 'd'];
  const publisher = await client(5);
  for (const name of names)
    await publish(publisher, `t/${name}`, { payload: name.repeat(40 * KIB), retain: true });
  const read = vi.spyOn(RetainedMessages.prototype, 'read');
  onTestFinished(() => read.mockRestore());
  const payloads: string[] = [];
  for (const name of names) {
    const device = await client(5);
    await subscribe(device, `t/${name}`);
    void device.expect('publish').then(({ payload }) => payloads.push(`${payload}`));
  }
  // Allowances are returned on a timer.
  await untilTrue(() => payloads.length === 2);
  expect(read).toHaveBeenCalledTimes(2);

  await untilTrue(() => {
    hub.clock.advance(1);
    return payloads.length === names.length;
  });
  expect(payloads.sort()).toEqual(names.map((name) => name.repeat(40 * KIB)));
});
