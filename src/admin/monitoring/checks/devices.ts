// Checks of MQTT clients, their sessions and their readings.
import { reservedNames } from '../../../../protocols/mapping/device-templates.ts';
import { deviceClockProblem } from '../device-clock-problem.ts';
import { inputLossProblem } from '../input-loss-problem.ts';
import { type CheckContext, type Problem, pageLink, warning } from './problem.ts';

/** Indexing fewer records ends too soon to be worth a warning. */
const BACKFILL_RECORDS_MIN = 1_000_000;

export function* lostPublishes({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const loss of messaging?.inputLosses() ?? [])
    yield warning('publishes-lost', inputLossProblem(loss), pageLink('devices', { id: loss.clientId }));
}

/** `devices add` refuses such a name, but the topics can change after the device was added. */
export function* reservedDeviceNames({ target: { hub } }: CheckContext): Generator<Problem> {
  const name = [...reservedNames(hub.settings)].find((each) => hub.users.devices.added.has(each));
  if (name === undefined) return;
  yield warning(
    'device-name-reserved',
    `the name of device ${JSON.stringify(name)} is a fixed level in [device_topics], so it may use topics that are not its own; remove it, and add it under another name`,
    pageLink('devices', { id: name }),
  );
}

export function* deviceClocks({ target: { hub, messaging }, principal }: CheckContext): Generator<Problem> {
  for (const time of messaging?.wrongClocks() ?? []) {
    const { clientId, mqttTopic, kafkaTopic } = time;
    const showsTopic =
      mqttTopic !== undefined && hub.access.allowsMqtt(principal, 'read', mqttTopic, kafkaTopic);
    const message = deviceClockProblem(time, showsTopic);
    yield warning('device-clock-wrong', message, pageLink('devices', { id: clientId }));
  }
}

export function* stalledClients({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const clientId of messaging?.stalledClients() ?? []) {
    const message = `client ${JSON.stringify(clientId)} was disconnected because it read none of its messages for a minute, while the memory for output was used up. Check its link and its firmware`;
    yield warning('client-not-reading', message, pageLink('devices', { id: clientId }));
  }
}

export function* clientEvents({ target: { messaging } }: CheckContext): Generator<Problem> {
  const reason = messaging?.devices.eventProblem();
  if (reason !== undefined)
    yield warning('client-events-delayed', `client events cannot be written: ${reason}`, pageLink('devices'));
  const devices = messaging?.devices.changeProblem();
  if (devices !== undefined)
    yield warning(
      'device-changes-delayed',
      `added or removed devices whose sessions are not updated: ${devices}`,
      pageLink('devices'),
    );
  const receiptReason = messaging?.devices.receiptProblem();
  if (receiptReason !== undefined)
    yield warning('receipts-delayed', `receipts cannot be written: ${receiptReason}`, pageLink('devices'));
}

export function* lastValues({ target: { messaging } }: CheckContext): Generator<Problem> {
  const { gap, topics, unindexedRecords } = messaging?.lastValues.status() ?? {};
  const link = pageLink('mqtt');
  if (gap === 'memory-limit')
    yield warning(
      'last-values-full',
      `the last-value index is full at ${topics} topics, and omits some new ones`,
      link,
    );
  else if (gap === 'indexing' && unindexedRecords! > BACKFILL_RECORDS_MIN)
    yield warning(
      'last-values-indexing',
      `last values are incomplete; records left to index: ${unindexedRecords}`,
      link,
    );
}

export function* droppedMessages({ lastMinute }: CheckContext): Generator<Problem> {
  const dropped = lastMinute.reduce((sum, sample) => sum + sample.dropped, 0);
  if (dropped === 0) return;
  const message = `MQTT messages dropped in the last minute: ${dropped}`;
  yield warning('messages-dropped', message, pageLink('devices', { sort: 'dropped' }));
}

export async function* overtakenSessions({ target, lastMinute }: CheckContext): AsyncGenerator<Problem> {
  const overtaken = new Set(await target.messaging?.devices.overtaken());
  for (const { name, session } of overtaken.size === 0 ? [] : await target.messaging!.bridges.list())
    if (overtaken.delete(session))
      yield warning(
        'bridge-overtaken',
        `bridge "${name}" may have lost messages to retention or a limit. To count them, run: polylog sessions show '${session}'`,
        pageLink('mqtt', { tab: 'bridges' }),
      );
  const offline = [...overtaken];
  if (offline.length === 0 && !lastMinute.some(({ unknownLosses }) => unknownLosses > 0)) return;
  const message =
    offline.length === 0
      ? 'retention overtook an MQTT session, which may have lost messages'
      : `offline MQTT sessions that may have lost messages to retention: ${offline.length}, such as ${JSON.stringify(offline[0]!.slice(0, 100))}`;
  yield warning('sessions-overtaken', message, pageLink('devices'));
}
