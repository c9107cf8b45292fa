// Runs the steps of mqtt-clients.ts with mosquitto_pub and mosquitto_sub.
import { deepEqual } from 'node:assert/strict';
import { Child, run } from '../helpers/child.ts';
import type { ReportedMessage } from './reported-message.ts';

/** QoS, RETAIN, topic, and payload in hexadecimal. */
const SHORT_FORMAT = 'message %q %r %t %x';
/** MQTT 5: adds one line per property. */
const LONG_FORMAT = 'message %q %r %t %x\\ncontent %C\\nresponse %R\\ncorrelation %D\\nuser %P\\nend';

/** @returns the message delivered for the record that `produce` writes */
export async function runMosquittoTools(
  port: number,
  version: 4 | 5,
  topic: string,
  produce: () => Promise<void>,
): Promise<ReportedMessage> {
  const connectArgs = ['-p', `${port}`, '-V', version === 5 ? '5' : '311'];
  const publish = (name: string, payload: string, ...extraArgs: string[]): Promise<Buffer> =>
    run('mosquitto_pub', [...connectArgs, '-t', `${topic}/${name}`, '-s', ...extraArgs], { input: payload });
  const subscribe = (name: string, ...extraArgs: string[]): Child =>
    new Child('stdbuf', [
      '-oL',
      'mosquitto_sub',
      '-d',
      ...connectArgs,
      '-t',
      `${topic}/${name}`,
      ...extraArgs,
    ]);
  const subscribed = async (name: string, ...extraArgs: string[]): Promise<Child> => {
    const child = subscribe(name, ...extraArgs);
    await child.waitFor(/^Subscribed/m);
    return child;
  };

  const atEachQos = await subscribed('qos/#', '-q', '2', '-C', '3', '-F', SHORT_FORMAT);
  for (const qos of [0, 1, 2]) {
    await publish(`qos/${qos}`, `at ${qos}`, '-q', `${qos}`);
    // Each publish has its own connection, and QoS 0 has no acknowledgement to order it before the next.
    await atEachQos.waitFor(new RegExp(`^message ${qos} `, 'm'));
  }
  deepEqual(
    await messagesOf(atEachQos, topic),
    [0, 1, 2].map((qos) => `${qos} 0 qos/${qos} at ${qos}`),
  );

  const session = ['-q', '2', '-c', '-i', `${topic}-away`, ...(version === 5 ? ['-x', '600'] : [])];
  await run('mosquitto_sub', [...connectArgs, '-t', `${topic}/session`, ...session, '-E']);
  for (const qos of [1, 2]) await publish('session', `at ${qos}`, '-q', `${qos}`);
  const resumed = subscribe('session', ...session, '-C', '2', '-F', SHORT_FORMAT);
  deepEqual(await messagesOf(resumed, topic), ['1 0 session at 1', '2 0 session at 2']);

  await publish('retained', 'kept', '-q', '1', '-r');
  const retained = subscribe('retained', '-q', '1', '-C', '2', '-F', SHORT_FORMAT);
  await retained.waitFor(/^message /m);
  await run('mosquitto_pub', [...connectArgs, '-t', `${topic}/retained`, '-q', '1', '-r', '-n']);
  deepEqual(await messagesOf(retained, topic), ['1 1 retained kept', '1 0 retained ']);

  const willSubscriber = await subscribed('will', '-q', '1', '-C', '1', '-F', SHORT_FORMAT);
  const will = ['--will-topic', `${topic}/will`, '--will-payload', 'gone', '--will-qos', '1'];
  const willClient = await subscribed('nothing', ...will);
  willClient.kill('SIGKILL');
  deepEqual(await messagesOf(willSubscriber, topic), ['1 0 will gone']);

  await publish('to-kafka', 'from MQTT', '-q', '2', ...(version === 5 ? publishProperties(topic) : []));

  const format = version === 5 ? LONG_FORMAT : SHORT_FORMAT;
  const fromKafka = await subscribed('from-kafka', '-q', '1', '-C', '1', '-F', format);
  await produce();
  const { stdout } = await fromKafka.finished;
  const field = (label: string): string | null => {
    const text = new RegExp(`^${label} (.+)$`, 'm').exec(stdout.toString('latin1'))?.[1];
    return text === undefined ? null : Buffer.from(text, 'latin1').toString();
  };
  const [, , to = '', payload = ''] = (field('message') ?? '').split(' ');
  const correlation = /^correlation (.+)$/m.exec(stdout.toString('latin1'))?.[1];
  return {
    topic: to,
    payload,
    contentType: field('content'),
    responseTopic: field('response'),
    correlationData: correlation === undefined ? null : Buffer.from(correlation, 'latin1').toString('hex'),
    // The test's names and values contain no spaces or colons.
    userProperties: (field('user') ?? '')
      .split(' ')
      .filter((property) => property !== '')
      .map((property) => property.split(':') as [string, string]),
  };
}

function publishProperties(topic: string): string[] {
  const properties = [
    ['content-type', 'text/plain'],
    ['response-topic', `${topic}/answer`],
    // A command-line argument cannot contain a zero byte.
    ['correlation-data', '\x01\x02'],
    ['payload-format-indicator', '1'],
    ['message-expiry-interval', '3600'],
    ['user-property', 'unit', '°C'],
    ['user-property', 'site', 'a'],
    ['user-property', 'unit', 'K'],
  ];
  return properties.flatMap((property) => ['-D', 'publish', ...property]);
}

/** Waits for the child to exit and returns `QOS RETAIN NAME PAYLOAD` for each message. */
async function messagesOf(child: Child, topic: string): Promise<string[]> {
  const { stdout } = await child.finished;
  return [...stdout.toString().matchAll(/^message (\d) (\d) (\S+) ([0-9a-f]*)$/gm)].map(
    ([, qos, retain, name = '', payload = '']) =>
      `${qos} ${retain} ${name.slice(topic.length + 1)} ${Buffer.from(payload, 'hex')}`,
  );
}
