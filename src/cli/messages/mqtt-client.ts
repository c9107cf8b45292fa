// `polylog sub` and `polylog pub`: over MQTT 5 itself, as any client. The client library is imported when one of them runs.
import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { IClientOptions, IClientPublishOptions, IPublishPacket, MqttClient } from 'mqtt';
import { parseTimeSpec } from '../../../protocols/time-spec.ts';
import { parseAddress } from '../admin-client.ts';
import { collect, parsePositiveInteger } from '../arguments.ts';
import type { CommandLine } from '../subcommands.ts';
import { EXIT, type Surroundings } from '../terminal/cli-io.ts';
import { inputLines } from '../terminal/input-lines.ts';

interface MqttOptions {
  readonly url?: string;
  readonly port?: number;
  readonly qos: 0 | 1 | 2;
  readonly id?: string;
  readonly username?: string;
}

interface SubOptions extends MqttOptions {
  readonly from?: string;
  readonly count?: number;
  readonly output: 'text' | 'json';
  readonly newOnly?: boolean;
}

interface PubOptions extends MqttOptions {
  readonly message?: string;
  readonly file?: string;
  readonly lines?: boolean;
  readonly retain?: boolean;
  readonly property?: readonly string[];
}

const DEFAULT_URL = 'mqtt://127.0.0.1:1883';
const CONNECT_MS = 10_000;
/** The protocol's limit (MQTT 5 §2.1.4), for a server that announces none. */
const PACKET_BYTES_MAX = 256 * 1024 * 1024;

const FROM_PLACES = 'earliest, an offset, a time such as 2026-09-01T00:00:00Z, or -1h';

const SUB_EXAMPLES = `
Examples:
  polylog sub '#'
  polylog sub 'plant/+/temp' 'plant/+/state' --qos 1
  polylog sub 'plant/#' --from -1h                  an hour of history first, then what comes
  polylog sub alarms --output json --count 1 | jq .payload
`;

const PUB_EXAMPLES = `
Examples:
  polylog pub plant/7/temp -m 21.5 --qos 1
  polylog pub plant/7/state -m on --retain
  polylog pub plant/7/image -f picture.jpg
  tail -f readings.txt | polylog pub plant/7/temp --lines

With --qos 1 or 2, exit code 0 means that the hub stored every message. With QoS 0 it means only that the hub received
them: MQTT does not report a refused QoS 0 message.
`;

const EXIT_CODES = '\nExit codes: 0 done, 1 failed or refused, 2 wrong usage, 3 the hub cannot be reached.\n';

export function addMqttClientCommands({ program, surroundings, finish }: CommandLine): void {
  addOptions(program.command('sub'))
    .description('subscribe over MQTT and print what comes')
    .argument('<filter...>', 'topic filters')
    .option('--from <place>', 'history first: earliest, an offset, a time, -1h')
    .addOption(new Option('--from-beginning', 'same as --from earliest').implies({ from: 'earliest' }))
    .option('-c, --count <messages>', 'stop after so many', parsePositiveInteger)
    .option('--new-only', 'no retained messages')
    .addOption(
      new Option('-o, --output <form>', 'topic and text, or JSON').choices(['text', 'json']).default('text'),
    )
    .addHelpText('after', SUB_EXAMPLES + EXIT_CODES)
    .action(async (filters: readonly string[], options: SubOptions) =>
      finish(await subscribe(filters, options, surroundings)),
    );
  addOptions(program.command('pub'))
    .description('publish over MQTT; without -m and -f what the standard input holds')
    .argument('<topic>')
    .option('-m, --message <text>', 'the message')
    .option('-f, --file <file>', 'its bytes are the message')
    .option('-l, --lines', 'each line of the standard input is a message')
    .option('-r, --retain', 'keep it for those who subscribe later')
    .option('--property <name=value>', 'user property; may be repeated', collect)
    .addHelpText('after', PUB_EXAMPLES + EXIT_CODES)
    .action(async (topic: string, options: PubOptions) =>
      finish(await publish(topic, options, surroundings)),
    );
}

function addOptions(command: Command): Command {
  return command
    .option(
      '--url <url>',
      `the hub's MQTT listener, as a URL or host:port (default: POLYLOG_MQTT, else ${DEFAULT_URL})`,
    )
    .option('-p, --port <port>', 'replaces the port of the URL', portOf)
    .option('-q, --qos <level>', '0, 1 or 2', qosOf, 0)
    .option('-i, --id <client>', 'client identifier (default: one of the hub)')
    .option('-u, --username <name>', 'with the password in POLYLOG_MQTT_PASSWORD')
    .showHelpAfterError(`(polylog ${command.name()} --help shows what there is)`)
    .exitOverride();
}

function portOf(text: string): number {
  const port = parsePositiveInteger(text);
  if (port > 65_535) throw new InvalidArgumentError('It must be between 1 and 65535.');
  return port;
}

function qosOf(text: string): 0 | 1 | 2 {
  const qos = Number(text);
  if (qos === 0 || qos === 1 || qos === 2) return qos;
  throw new InvalidArgumentError('It must be 0, 1 or 2.');
}

/** What the client library rejects with when a SUBACK refuses. */
interface RefusedSubscribe extends Error {
  readonly packet?: {
    readonly granted?: readonly unknown[];
    readonly properties?: { readonly reasonString?: string };
  };
}

/** Reason codes of SUBACK (MQTT 5 §3.9.3) for what was typed: the hub's own, of `polylog.from`, and of a filter. */
const WRONG_USAGE_CODES: readonly unknown[] = [0x83, 0x8f];

/** What ends a command. */
export class MqttFailure extends Error {
  readonly exitCode: number;

  constructor(message: string, exitCode: number = EXIT.failed) {
    super(message);
    this.name = 'MqttFailure';
    this.exitCode = exitCode;
  }
}

async function withClient(
  options: MqttOptions,
  surroundings: Surroundings,
  run: (client: MqttClient) => Promise<void>,
): Promise<number> {
  let client: MqttClient | undefined;
  try {
    client = await connectMqtt(options, surroundings);
    const ended = connectionEnd(client);
    const failure = await Promise.race([run(client), ended]);
    if (failure !== undefined) throw failure;
    await Promise.race([client.endAsync(), ended]);
    return EXIT.done;
  } catch (error) {
    client?.end(true);
    surroundings.err(`${error instanceof Error ? error.message : error}\n`);
    return error instanceof MqttFailure ? error.exitCode : EXIT.failed;
  }
}

/** Resolves with the reason when the connection ends. MQTT.js leaves unacknowledged publishes pending forever then. */
function connectionEnd(client: MqttClient): Promise<MqttFailure> {
  return new Promise((resolve) => {
    client.once('disconnect', ({ reasonCode, properties }) => {
      resolve(new MqttFailure(`the hub disconnected: ${properties?.reasonString ?? reasonCode}`));
    });
    client.on('error', ({ message }) =>
      resolve(new MqttFailure(`the connection was lost: ${message}`, EXIT.notReachable)),
    );
    client.once('close', () => resolve(new MqttFailure('the connection was lost', EXIT.notReachable)));
  });
}

export async function connectMqtt(
  { url, port, id, username }: Pick<MqttOptions, 'url' | 'port' | 'id' | 'username'>,
  { environment }: Surroundings,
): Promise<MqttClient> {
  const given = url ?? environment['POLYLOG_MQTT'] ?? DEFAULT_URL;
  const address = parseAddress(given, 'mqtt');
  if (address === undefined || !/^(?:mqtts?|wss?):$/.test(address.protocol))
    throw new MqttFailure(`${given} is no URL such as ${DEFAULT_URL}`, EXIT.wrongUsage);
  if (port !== undefined) address.port = String(port);
  const told = `${address.protocol}//${address.host}`;
  const { connectAsync } = await import('mqtt');
  const password = environment['POLYLOG_MQTT_PASSWORD'];
  const settings: IClientOptions = {
    protocolVersion: 5,
    clean: true,
    reconnectPeriod: 0,
    connectTimeout: CONNECT_MS,
    ...(id === undefined ? { clientId: '' } : { clientId: id }),
    ...(username === undefined ? {} : { username }),
    ...(username === undefined || password === undefined ? {} : { password }),
  };
  try {
    // With retries allowed, the promise never settles if the server closes the connection before CONNACK.
    const allowRetries = false;
    return await connectAsync(address.href, settings, allowRetries);
  } catch (error) {
    const { code, message } = error as { code?: string | number; message: string };
    if (typeof code === 'number') throw new MqttFailure(`${told} refuses: ${message}`);
    throw new MqttFailure(
      `${told} cannot be reached: ${message === '' ? code : message}. Check that it is the hub's MQTT listener.`,
      EXIT.notReachable,
    );
  }
}

function warnIfZoneIsMissing(from: string, surroundings: Surroundings): void {
  const time = parseTimeSpec(from, Date.now());
  if (!('isLocal' in time && time.isLocal)) return;
  surroundings.err(
    `warning: --from ${from} has no time zone, so the hub's is used. Add Z or an offset such as +02:00.\n`,
  );
}

function subscribe(
  filters: readonly string[],
  { from, count = Number.POSITIVE_INFINITY, output, newOnly, ...options }: SubOptions,
  surroundings: Surroundings,
): Promise<number> {
  if (from !== undefined) warnIfZoneIsMissing(from, surroundings);
  return withClient(options, surroundings, async (client) => {
    let left = count;
    const ended = new Promise<void>((resolve, reject) => {
      // One after the other: a reader that is slow lets the hub wait.
      client.handleMessage = (packet, taken) => {
        if (left <= 0) return;
        left--;
        const isLast = left <= 0;
        surroundings
          .outMuch(output === 'json' ? jsonOf(packet) : textOf(packet))
          .then((isRead) => (isLast || !isRead ? resolve() : taken()), reject);
      };
      surroundings.interrupted?.addEventListener('abort', () => resolve());
    });
    // Whoever waits for it comes later.
    ended.catch(() => undefined);
    const rh = newOnly === true ? 2 : 0;
    await client
      .subscribeAsync(
        Object.fromEntries(filters.map((filter) => [filter, { qos: options.qos, rap: true, rh }])),
        from === undefined ? {} : { properties: { userProperties: { 'polylog.from': from } } },
      )
      .catch((error: RefusedSubscribe) => {
        // The library's own, of a filter that it does not send.
        if (/^Invalid topic /.test(error.message))
          throw new MqttFailure(
            `${error.message.slice('Invalid topic '.length)} is no topic filter`,
            EXIT.wrongUsage,
          );
        const told = error.packet?.properties?.reasonString;
        if (told === undefined) throw error;
        const places = from === undefined ? '' : ` (--from takes ${FROM_PLACES})`;
        const isTyped = error.packet?.granted?.some((code) => WRONG_USAGE_CODES.includes(code)) === true;
        throw new MqttFailure(`the hub refuses: ${told}${places}`, isTyped ? EXIT.wrongUsage : EXIT.failed);
      });
    await ended;
  });
}

async function publish(
  topic: string,
  { message, file, lines, retain = false, property = [], ...options }: PubOptions,
  surroundings: Surroundings,
): Promise<number> {
  // With QoS 0 no answer would tell.
  if (/[+#\0]/.test(topic) || topic === '') {
    surroundings.err(
      `${JSON.stringify(topic)} is no topic to publish to: it has no wildcards, and is not empty\n`,
    );
    return EXIT.wrongUsage;
  }
  if ([message, file, lines].filter((source) => source !== undefined).length > 1)
    surroundings.err(
      `warning: -m, -f and --lines are alternatives; only ${message === undefined ? '-f' : '-m'} is used.\n`,
    );
  let sent = 0;
  const exitCode = await withClient(options, surroundings, async (client) => {
    const userProperties: Record<string, string[]> = Object.create(null);
    for (const each of property) {
      const at = each.indexOf('=');
      if (at < 1) throw new MqttFailure(`--property ${each}: it must be name=value`, EXIT.wrongUsage);
      userProperties[each.slice(0, at)] ??= [];
      userProperties[each.slice(0, at)]?.push(each.slice(at + 1));
    }
    const properties = property.length === 0 ? {} : { properties: { userProperties } };
    const bytesMax = client.serverProperties?.maximumPacketSize ?? PACKET_BYTES_MAX;
    const send = async (payload: Buffer): Promise<void> => {
      // The hub would close the connection during the write, which can lose its DISCONNECT and the reason.
      if (payload.length > bytesMax) {
        throw new MqttFailure(
          `The message has ${payload.length} bytes; the hub accepts packets of up to ${bytesMax} (mqtt.max_packet_size).`,
        );
      }
      await publishMessage(client, topic, payload, { qos: options.qos, retain, ...properties });
      sent++;
    };
    if (message !== undefined) await send(Buffer.from(message));
    else if (file !== undefined) await send(readFileSync(path.resolve(surroundings.workingDirectory, file)));
    else if (lines === true) await sendLines(surroundings, bytesMax, send);
    else await send(Buffer.concat(await bytesOf(surroundings)));
    // QoS 0 has no acknowledgement. Packets are handled in order, so an UNSUBACK proves that all earlier ones arrived.
    if (options.qos === 0) await client.unsubscribeAsync(topic);
  });
  if (exitCode !== EXIT.done && lines === true && sent > 0)
    surroundings.err(
      `Lines ${options.qos === 0 ? 'sent without acknowledgement' : 'acknowledged'}: ${sent}.\n`,
    );
  return exitCode;
}

async function sendLines(
  surroundings: Surroundings,
  bytesMax: number,
  send: (line: Buffer) => Promise<void>,
): Promise<void> {
  const { interrupted } = surroundings;
  for await (const lines of inputLines(surroundings, bytesMax)) {
    for (const line of lines) if (interrupted?.aborted !== true) await send(line);
  }
  if (interrupted?.aborted === true) throw new MqttFailure('interrupted before the end of the input');
}

/** Like `publishAsync`, but keeps the reason string of a negative acknowledgement. */
function publishMessage(
  client: MqttClient,
  topic: string,
  payload: Buffer,
  options: IClientPublishOptions,
): Promise<void> {
  return new Promise((resolve, reject) => {
    client.publish(topic, payload, options, (error, packet) => {
      if (!error) return resolve();
      const reason =
        packet?.cmd === 'puback' || packet?.cmd === 'pubrec' ? packet.properties?.reasonString : undefined;
      reject(new MqttFailure(reason === undefined ? error.message : `${error.message}: ${reason}`));
    });
  });
}

async function bytesOf({ input }: Surroundings): Promise<Uint8Array[]> {
  const pieces: Uint8Array[] = [];
  for await (const piece of input ?? []) pieces.push(piece);
  return pieces;
}

function textOf({ topic, payload }: IPublishPacket): Buffer {
  return Buffer.concat([Buffer.from(`${topic} `), Buffer.from(payload), Buffer.from('\n')]);
}

function jsonOf({ topic, payload, qos, retain, properties }: IPublishPacket): string {
  const bytes = Buffer.from(payload);
  const isText = isUtf8(bytes);
  const { userProperties, contentType, responseTopic } = properties ?? {};
  return `${JSON.stringify({
    topic,
    payload: bytes.toString(isText ? 'utf8' : 'base64'),
    payloadEncoding: isText ? 'utf8' : 'base64',
    qos,
    retain,
    contentType,
    responseTopic,
    userProperties,
  })}\n`;
}
