// A backend, devices and an operator for the tests of outcomes and receipts.
import { expect, onTestFinished } from 'vitest';
import { kafkajsOn } from '../helpers/kafka-clients.ts';
import { type Connected, connect, subscribe } from '../helpers/mqtt-operations.ts';
import { leave, message, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { captureCommand } from '../src/cli/run-command.ts';

export const PATIENT = { timeout: 20_000 };

/** Each device subscribes to `commands/ID`. @param password that of the user `operator` */
export function commandSite(
  ports: { kafkaPort: number; mqttPort: number; adminUrl: string },
  password?: string,
) {
  const device = (clientId: string, fields: object = PERSISTENT) =>
    connect(ports.mqttPort, { clientId, ...fields });
  const run = (command: string) =>
    captureCommand(command, '', {
      environment: {
        POLYLOG_ADMIN: ports.adminUrl,
        ...(password && { POLYLOG_USER: 'operator', POLYLOG_PASSWORD: password }),
      },
    });
  const lines = async (command: string) =>
    (await run(command)).out
      .split('\n')
      .filter(Boolean)
      .map((line) => JSON.parse(line));
  const receiptsOf = async (clientId: string) =>
    (await lines('consume receipts --value json'))
      .map(({ key, value }) => ({ key, ...value }))
      .filter((receipt) => receipt.clientId === clientId);
  const outcomesOf = async (clientId: string) =>
    (await receiptsOf(clientId))
      .map(({ id, outcome, reason }) => `${id} ${outcome === 'dropped' ? reason : outcome}`)
      .sort();
  async function subscribed(clientId: string, fields: object = PERSISTENT, qos: 0 | 1 | 2 = 1) {
    const client = await device(clientId, fields);
    await subscribe(client, { topic: `commands/${clientId}`, qos });
    return client;
  }
  return {
    device,
    subscribed,
    run,
    lines,
    receiptsOf,
    outcomesOf,
    offline: async (clientId: string, fields?: object) => leave(await subscribed(clientId, fields)),
    api: async (path: string) =>
      (
        await fetch(`${ports.adminUrl}/api/v1/${path}`, {
          headers: password ? { authorization: `Basic ${btoa(`operator:${password}`)}` } : {},
        })
      ).json(),
    expectReceipts: (clientId: string, expected: string[]) =>
      expect.poll(() => outcomesOf(clientId), PATIENT).toEqual(expected.toSorted()),
    /** Each ID is also its command's payload. */
    async send(clientId: string, ids: string[], headers: object = {}, key = `commands/${clientId}`) {
      const producer = kafkajsOn(ports.kafkaPort).producer();
      await producer.connect();
      onTestFinished(() => producer.disconnect());
      const messages = ids.map((id) => ({ key, value: id, headers: { 'polylog.receipt': id, ...headers } }));
      await producer.send({ topic: 'commands', messages });
    },
  };
}

/** Returns the payload of the next message. */
export async function acknowledge(client: Connected, reasonCode = 0): Promise<string> {
  const { messageId, payload } = await message(client);
  client.send({ cmd: 'puback', messageId, reasonCode });
  return String(payload);
}
