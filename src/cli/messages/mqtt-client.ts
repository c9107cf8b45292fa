// `polylog sub` and `polylog pub`: ordinary MQTT 5 clients.

import { isUtf8 } from 'node:buffer';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { buffer } from 'node:stream/consumers';
import { type Command, InvalidArgumentError, Option } from 'commander';
import type { IClientPublishOptions, IPublishPacket, MqttClient } from 'mqtt';
import { parseTimeSpec } from '../../../storage/base/time-spec.ts';
import { collect, outputOption, parsePositiveInteger } from '../arguments.ts';
import { CommandError } from '../command-error.ts';
import {
  addCredentialOptions,
  type CredentialOptions,
  mechanismOption,
  rejectPasswordStdin,
  resolveCredentials,
} from '../credentials/options.ts';
import type { CommandLine } from '../subcommands.ts';
import { type CliIo, EXIT } from '../terminal/cli-io.ts';
import { inputLines } from '../terminal/input-lines.ts';
import { connectMqtt, DEFAULT_URL, type MqttTarget } from './mqtt-connect.ts';

interface MqttOptions extends MqttTarget, CredentialOptions {
  readonly qos: 0 | 1 | 2;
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

/** The protocol's limit (MQTT 5 §2.1.4), for a server that announces none. */
const PACKET_BYTES_MAX = 256 * 1024 * 1024;

/** The most lines in flight, unless the hub's Receive Maximum is lower. */
const WINDOW_MAX = 1000;

const FROM_FORMATS = 'earliest, an offset, a time such as 2026-09-01T00:00:00Z, or -1h';

const SUB_EXAMPLES = `
Examples:
  polylog sub '#'
  polylog sub 'plant/+/temp' 'plant/+/state' --qos 1
  polylog sub 'plant/#' --from -1h                  an hour of history first, then live messages
  polylog sub alarms --output json --count 1 | jq .payload
`;

const PUB_EXAMPLES = `
Examples:
  polylog pub plant/7/temp 21.5 --qos 1
  polylog pub plant/7/state -m on --retain
  polylog pub plant/7/image -f picture.jpg
  tail -f readings.txt | polylog pub plant/7/temp --lines

With --qos 1 or 2, exit code 0 means that the hub stored every message. With QoS 0 it means only that the hub received
them: MQTT does not report a rejected QoS 0 message.
`;

const EXIT_CODES = '\nExit codes: 0 success, 1 failure, 2 usage error, 3 the hub cannot be reached.\n';

export function addMqttClientCommands({ program, io, finish }: CommandLine): void {
  addOptions(program.command('sub').alias('subscribe'))
    .description('subscribe over MQTT and print messages')
    .argument('<filter...>', 'topic filters')
    .option('--from <position>', 'replay history from earliest, an offset, a time or -1h')
    .addOption(new Option('--from-beginning', 'same as --from earliest').implies({ from: 'earliest' }))
    .option('-c, --count <messages>', 'exit after this many messages', parsePositiveInteger)
    .option('--new-only', 'skip retained messages')
    .option('-v, --verbose', 'accepted as in mosquitto_sub; the topic is always printed')
    .addOption(outputOption('text'))
    .addHelpText('after', SUB_EXAMPLES + EXIT_CODES)
    .action(async (filters: readonly string[], options: SubOptions) =>
      finish(await subscribe(filters, options, io)),
    );
  addOptions(program.command('pub').alias('publish'))
    .description('publish over MQTT; reads standard input unless a message or -f is given')
    .argument('<topic>')
    .argument('[message]', 'alternative to -m')
    .option('-m, --message <text>', 'message payload')
    .option('-f, --file <file>', 'read the payload from a file')
    .option('-l, --lines', 'publish each line of standard input as a message')
    .option('-r, --retain', 'set the retain flag')
    .option('--property <name=value>', 'add a user property (repeatable)', collect)
    .addHelpText('after', PUB_EXAMPLES + EXIT_CODES)
    .action(async (topic: string, argument: string | undefined, options: PubOptions, command: Command) => {
      // The argument is then probably the rest of an unquoted value.
      if (argument !== undefined && (options.message ?? options.file ?? options.lines) !== undefined)
        command.error('error: a message argument cannot be combined with -m, -f or --lines.');
      const message = argument ?? options.message;
      if (message === undefined && options.file === undefined) rejectPasswordStdin(command);
      finish(await publish(topic, message === undefined ? options : { ...options, message }, io));
    });
}

function addOptions(command: Command): Command {
  command
    .option(
      '--url <url>',
      `the hub's MQTT listener, as a URL or host:port (default: POLYLOG_MQTT, else ${DEFAULT_URL})`,
    )
    .option('-p, --port <port>', 'replaces the port of the URL', parsePort)
    .option('-q, --qos <level>', '0, 1 or 2', parseQos, 0)
    .option('-i, --id <client>', 'client identifier (default: assigned by the hub)');
  return addCredentialOptions(command).addOption(mechanismOption());
}

function parsePort(text: string): number {
  const port = parsePositiveInteger(text);
  if (port > 65_535) throw new InvalidArgumentError('It must be between 1 and 65535.');
  return port;
}

function parseQos(text: string): 0 | 1 | 2 {
  const qos = Number(text);
  if (qos === 0 || qos === 1 || qos === 2) return qos;
  throw new InvalidArgumentError('It must be 0, 1 or 2.');
}

/** The MQTT.js error for a SUBACK with a failure code. */
interface SubscribeError extends Error {
  readonly packet?: {
    readonly granted?: readonly unknown[];
    readonly properties?: { readonly reasonString?: string };
  };
}

/** SUBACK reason codes (MQTT 5 §3.9.3) for an invalid `polylog.from` and an invalid filter. */
const USAGE_ERROR_CODES: readonly unknown[] = [0x83, 0x8f];

async function withClient(
  options: MqttOptions,
  io: CliIo,
  action: (client: MqttClient) => Promise<void>,
): Promise<number> {
  let client: MqttClient | undefined;
  try {
    client = await connectMqtt(options, await resolveCredentials(options, io, 'mqtt'), io);
    const connectionClosed = waitForDisconnect(client);
    const failure = await Promise.race([action(client), connectionClosed]);
    if (failure !== undefined) throw failure;
    await Promise.race([client.endAsync(), connectionClosed]);
    return EXIT.done;
  } catch (error) {
    client?.end(true);
    io.err(`${error instanceof Error ? error.message : error}\n`);
    return error instanceof CommandError ? error.exitCode : EXIT.failed;
  }
}

/**
 * Resolves with the reason when the connection ends. It is needed because MQTT.js never settles the unacknowledged
 * publishes of a closed connection.
 */
function waitForDisconnect(client: MqttClient): Promise<CommandError> {
  return new Promise((resolve) => {
    client.once('disconnect', ({ reasonCode, properties }) => {
      resolve(new CommandError(`the hub disconnected: ${properties?.reasonString ?? reasonCode}`));
    });
    client.on('error', ({ message }) =>
      resolve(new CommandError(`the connection was lost: ${message}`, EXIT.unreachable)),
    );
    client.once('close', () => resolve(new CommandError('the connection was lost', EXIT.unreachable)));
  });
}

function warnIfZoneIsMissing(from: string, io: CliIo): void {
  const time = parseTimeSpec(from, Date.now());
  if ('cause' in time && time.cause === 'no-zone')
    io.err(
      `warning: --from ${from} has no time zone, so it can only mean UTC. Add Z or an offset such as +02:00.\n`,
    );
}

function subscribe(
  filters: readonly string[],
  { from, count = Number.POSITIVE_INFINITY, output, newOnly, ...options }: SubOptions,
  io: CliIo,
): Promise<number> {
  if (from !== undefined) warnIfZoneIsMissing(from, io);
  return withClient(options, io, async (client) => {
    let remainingMessages = count;
    const outputFinished = new Promise<void>((resolve, reject) => {
      // Handle one message at a time, so that slow output applies backpressure to the hub.
      client.handleMessage = (packet, done) => {
        if (remainingMessages <= 0) return;
        remainingMessages--;
        const isLast = remainingMessages <= 0;
        io.write(output === 'json' ? formatAsJson(packet) : formatAsText(packet)).then(
          (isOpen) => (isLast || !isOpen ? resolve() : done()),
          reject,
        );
      };
      io.interrupted?.addEventListener('abort', () => resolve());
    });
    // Avoid an unhandled rejection before the await below.
    outputFinished.catch(() => undefined);
    const retainHandling = newOnly === true ? 2 : 0;
    await client
      .subscribeAsync(
        Object.fromEntries(
          filters.map((filter) => [filter, { qos: options.qos, rap: true, rh: retainHandling }]),
        ),
        from === undefined ? {} : { properties: { userProperties: { 'polylog.from': from } } },
      )
      .catch((error: SubscribeError) => {
        // MQTT.js validates filters before sending them.
        if (/^Invalid topic /.test(error.message))
          throw new CommandError(
            `Invalid topic filter "${error.message.slice('Invalid topic '.length)}".`,
            EXIT.usage,
          );
        const reason = error.packet?.properties?.reasonString;
        if (reason === undefined) throw error;
        const hint = from === undefined ? '' : ` (--from takes ${FROM_FORMATS})`;
        const isUsageError = error.packet?.granted?.some((code) => USAGE_ERROR_CODES.includes(code)) === true;
        throw new CommandError(
          `Subscription rejected: ${reason}${hint}`,
          isUsageError ? EXIT.usage : EXIT.failed,
        );
      });
    await outputFinished;
  });
}

async function publish(
  topic: string,
  { message, file, lines, retain = false, property = [], ...options }: PubOptions,
  io: CliIo,
): Promise<number> {
  // Validate here, because QoS 0 has no response that could carry the error.
  if (/[+#\0]/.test(topic) || topic === '') {
    io.err(`Invalid topic ${JSON.stringify(topic)}: it must not be empty or contain wildcards or NUL.\n`);
    return EXIT.usage;
  }
  if ([message, file, lines].filter((source) => source !== undefined).length > 1)
    io.err(
      `warning: -m, -f and --lines are alternatives; only ${message === undefined ? '-f' : '-m'} is used.\n`,
    );
  const progress: LineProgress = { sent: 0, done: 0, refused: 0 };
  const exitCode = await withClient(options, io, async (client) => {
    const userProperties: Record<string, string[]> = Object.create(null);
    for (const pair of property) {
      const separator = pair.indexOf('=');
      if (separator < 1) throw new CommandError(`--property ${pair}: it must be name=value`, EXIT.usage);
      userProperties[pair.slice(0, separator)] ??= [];
      userProperties[pair.slice(0, separator)]?.push(pair.slice(separator + 1));
    }
    const properties = property.length === 0 ? {} : { properties: { userProperties } };
    const bytesMax = client.serverProperties?.maximumPacketSize ?? PACKET_BYTES_MAX;
    const send = (payload: Buffer): Promise<void> => {
      // Check the size here: the hub would close the connection mid-write, and its DISCONNECT reason could be lost.
      if (payload.length > bytesMax) {
        throw new Refusal(
          `The message has ${payload.length} bytes; the hub accepts packets of up to ${bytesMax} (mqtt.max_packet_size).`,
        );
      }
      return publishMessage(client, topic, payload, { qos: options.qos, retain, ...properties });
    };
    const window = Math.min(client.serverProperties?.receiveMaximum ?? WINDOW_MAX, WINDOW_MAX);
    if (message !== undefined) await send(Buffer.from(message));
    else if (file !== undefined) await send(readFileSync(path.resolve(io.workingDirectory, file)));
    else if (lines === true) await sendLines(io, { bytesMax, window }, send, progress);
    else await send(io.input ? await buffer(io.input) : Buffer.alloc(0));
    // QoS 0 has no acknowledgement. Packets are handled in order, so an UNSUBACK proves that all earlier ones arrived.
    if (options.qos === 0) await client.unsubscribeAsync(topic);
  });
  if (exitCode !== EXIT.done) reportProgress(progress, options.qos, io);
  return exitCode;
}

/** The message was certainly not stored. */
class Refusal extends CommandError {}

interface LineProgress {
  sent: number;
  /** The leading lines that have been acknowledged or refused, or at QoS 0, written. */
  done: number;
  refused: number;
}

function reportProgress({ sent, done, refused }: LineProgress, qos: MqttOptions['qos'], io: CliIo): void {
  if (qos === 0) {
    if (sent > refused) io.err(`Lines sent without acknowledgement: ${sent - refused}.\n`);
    return;
  }
  if (sent === 0) return;
  io.err(refused === 0 ? `Lines acknowledged: ${done}.\n` : `Lines stored: ${done - refused}.\n`);
  if (sent > done) io.err(`Lines ${done + 1} to ${sent} were already sent, and may have been stored.\n`);
  io.err(`Resume at line ${done + 1}.\n`);
}

/**
 * Keeps up to `window` lines in flight. After a refusal it sends no more, but awaits the answers to those.
 * It reads more input only when all are answered, so a failure ends it at once.
 */
async function sendLines(
  io: CliIo,
  { bytesMax, window }: { readonly bytesMax: number; readonly window: number },
  send: (line: Buffer) => Promise<void>,
  progress: LineProgress,
): Promise<void> {
  const { interrupted } = io;
  const inFlight: Promise<unknown>[] = [];
  let hasFailed = false;
  const noteFailure = (error: unknown): unknown => {
    hasFailed = true;
    return error;
  };
  const awaitOldest = async (): Promise<void> => {
    const failure = await inFlight.shift();
    if (failure instanceof Refusal) {
      io.err(`Line ${progress.done + 1} was refused: ${failure.message}\n`);
      progress.refused++;
    } else if (failure !== undefined) throw failure;
    progress.done++;
  };
  for await (const lines of inputLines(io, bytesMax)) {
    for (const line of lines) {
      if (inFlight.length === window) await awaitOldest();
      if (hasFailed || interrupted?.aborted === true) break;
      try {
        inFlight.push(send(line).catch(noteFailure));
      } catch (error) {
        inFlight.push(Promise.resolve(noteFailure(error)));
      }
      progress.sent++;
    }
    while (inFlight.length > 0) await awaitOldest();
    if (hasFailed) throw new CommandError(`Lines refused: ${progress.refused}.`);
  }
  if (interrupted?.aborted === true) throw new CommandError('interrupted before the end of the input');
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
      if (packet?.cmd !== 'puback' && packet?.cmd !== 'pubrec')
        return reject(new CommandError(error.message));
      const reason = packet.properties?.reasonString;
      reject(new Refusal(reason === undefined ? error.message : `${error.message}: ${reason}`));
    });
  });
}

function formatAsText({ topic, payload }: IPublishPacket): Buffer {
  return Buffer.concat([Buffer.from(`${topic} `), Buffer.from(payload), Buffer.from('\n')]);
}

function formatAsJson({ topic, payload, qos, retain, properties }: IPublishPacket): string {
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
