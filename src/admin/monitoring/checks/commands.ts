// Checks of the commands for devices, and of their receipts.
import { isUnaddressedCommand } from '../../../../protocols/mapping/command-storage.ts';
import { getsReceipts } from '../../../../protocols/mapping/receipts.ts';
import { ignoredHeadersOf } from '../../../../protocols/writes/header-checks.ts';
import { wrongAddressMessages } from '../address-problems.ts';
import { type CheckContext, type Problem, pageLink, warning } from './problem.ts';
import { IGNORED_HEADER_MS } from './records.ts';

export async function* wrongAddresses({ target, principal }: CheckContext): AsyncGenerator<Problem> {
  for await (const { topic, message } of wrongAddressMessages(target, principal))
    yield warning('commands-misaddressed', message, pageLink('topics', { topic }));
}

export function* ignoredReceiptRequests({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  const { access, clock, settings, topics } = hub;
  const isOff = settings.receiptsTopic === undefined;
  for (const { name: topic } of topics.list()) {
    const request = ignoredHeadersOf(hub, topic)?.request;
    if (request === undefined || request.atMs < clock.now() - IGNORED_HEADER_MS) continue;
    if (!isOff && (getsReceipts(settings, request.mqttTopic) || isUnaddressedCommand(hub, request.mqttTopic)))
      continue;
    if (!access.allows(principal, 'describe', 'topic', topic)) continue;
    const shown = access.allowsMqtt(principal, 'read', request.mqttTopic, topic)
      ? JSON.stringify(request.mqttTopic.slice(0, 128))
      : 'its MQTT topic';
    const fix = isOff ? 'set mqtt.receipts_topic' : `add a filter for ${shown} to mqtt.receipts_for`;
    const message = `a record in topic "${topic}" asks for a receipt, but gets none; ${fix}`;
    yield warning('receipts-off', message, pageLink('topics', { topic }));
  }
}

export async function* missedCommands({ target: { messaging } }: CheckContext): AsyncGenerator<Problem> {
  const { names = [], keepsCommands } = (await messaging?.devices.missedCommands()) ?? {};
  const [name] = names;
  if (name === undefined) return;
  const others = names.length > 1 ? ` and ${names.length - 1} more` : '';
  const advice = keepsCommands
    ? 'With mqtt.keep_commands, commands wait from its next connection on, within the limit on sessions'
    : 'Set mqtt.keep_commands = true, so that commands also wait for devices that start clean';
  const message = `device ${JSON.stringify(name)}${others} missed commands while offline without a session. ${advice}`;
  yield warning('commands-missed', message, pageLink('devices', { id: name }));
}

export function* expiredCommands({ target: { messaging } }: CheckContext): Generator<Problem> {
  const [name, ...rest] = messaging?.devices.expiredByDefault() ?? [];
  if (name === undefined) return;
  const others = rest.length > 0 ? ` and ${rest.length} more` : '';
  const message = `device ${JSON.stringify(name)}${others} lost commands that had waited for over an hour. Set mqtt.keep_commands to a duration above the longest sleep of a device, or to "1h" if late commands are unwanted`;
  yield warning('commands-expired', message, pageLink('devices', { id: name }));
}

export function* oversizedCommands({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const { name, bytes } of messaging?.devices.oversizedCommands() ?? []) {
    const message = `device ${JSON.stringify(name)} did not acknowledge a command of ${bytes} bytes in five connections. It may exceed the device's buffer, and further large commands may each end a connection. To drop all that wait, run: polylog devices cancel ${name}`;
    yield warning('commands-too-large', message, pageLink('devices', { id: name }));
  }
}
