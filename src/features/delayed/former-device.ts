// Keeps a command that was scheduled for a removed device from the next device of that name.
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import type { DelayRefusal, Hub } from '../../../protocols/port/index.ts';
import type { StoredMessage } from './records.ts';

export function checkRecipient(hub: Hub, message: StoredMessage): DelayRefusal | undefined {
  const logins = hub.users.deviceLogins;
  if (logins === undefined) return undefined;
  const topic =
    message.protocol === 'mqtt' ? message.topic : mappingOf(hub).topicOfUnstored(message.topic, message);
  const name = deviceTopicsOf(hub.settings).targetOf(topic);
  if (name === undefined || message.acceptedAtMs >= (logins.historyStartMs(name) ?? 0)) return undefined;
  return { refused: 'forbidden', message: `The command was for an earlier device named "${name}".` };
}
