// The problem that names a Kafka client whose request version is too old.
import { expect, onTestFinished, test } from 'vitest';
import { SkippingClock } from '../../helpers/clocks.ts';
import { KafkaSocket } from '../../helpers/kafka-socket.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { listener } from '../../protocols/mqtt/server/security/fixture.ts';

const [PRODUCE, FETCH, METADATA] = [0, 1, 3];

test('names old requests for 15 minutes, but neither newer ones nor those of a stranger', async () => {
  const clock = new SkippingClock();
  const toml = `${listener('open', 'auth = ["plain"]\nanonymous = true', 'kafka')}
${listener('locked', 'auth = ["plain"]', 'kafka')}
${listener('http', 'auth = ["plain"]', 'http')}
[[user]]
name = "admin"
password = "admin"
role = "admin"
`;
  const { port, stop } = await startSecureHub(toml, { clock });
  onTestFinished(stop);
  async function send(name: string, apiKey: number, version: number): Promise<void> {
    const frame = Buffer.concat([Buffer.alloc(14), Buffer.from('Telegraf')]);
    frame.writeInt32BE(frame.length - 4);
    frame.writeInt16BE(apiKey, 4);
    frame.writeInt16BE(version, 6);
    frame.writeInt16BE(frame.length - 14, 12);
    const client = await KafkaSocket.connect(port(name));
    client.socket.write(frame);
    await client.closed;
  }
  async function messages(): Promise<string[]> {
    const headers = { authorization: `Basic ${btoa('admin:admin')}` };
    const { items } = await (
      await fetch(`http://127.0.0.1:${port('http')}/api/v1/problems`, { headers })
    ).json();
    return items.flatMap(({ kind, message }) => (kind === 'kafka-client-too-old' ? message : []));
  }

  await send('open', METADATA, 99);
  await send('locked', FETCH, 3);
  expect(await messages()).toEqual([]);
  for (const version of [2, 3]) await send('open', FETCH, version);
  await send('open', PRODUCE, 2);
  expect(await messages()).toEqual([
    expect.stringMatching(
      /"Telegraf" at 127\.0\.0\.1 sent Fetch version 3 .*"open".* is 4\. .*kafka_version/,
    ),
    expect.stringMatching(/Produce version 2 .* is 3\./),
  ]);
  clock.skip(15 * 60_000);
  expect(await messages()).toEqual([]);
});
