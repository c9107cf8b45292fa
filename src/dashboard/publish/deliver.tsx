import type { Recipients } from '../../admin/commands/group-routes.ts';
import { type Commit, send } from '../api/changes.ts';
import { ApiError, get } from '../api/client.ts';
import { plural } from '../format/numbers.ts';
import { type Query, withQuery } from '../state/route.ts';
import { toSentence } from '../ui/errors.ts';
import { Confirmation } from '../ui/form.tsx';

export const DOUBT = { doubt: 'The message may have been stored. Check its topic before you send it again.' };

export const describeClearing = (mqttTopic: string): string =>
  `An empty payload deletes the retained message of ${mqttTopic}.`;

interface Delivery<Reply> {
  /** Sends the message with this function and these query parameters. */
  post(commit: Commit, params: Query): Promise<Reply>;
  /** The MQTT topic, or the record's key, which may be one. */
  address: string;
  isEmpty: boolean;
  /** States the data that the message deletes, if any. */
  deletion: string | undefined;
  onStored(reply: Reply): void;
}

/** Sends a message, or returns a question if it is empty, deletes data, commands a group or creates a topic. */
export async function deliver<Reply>(delivery: Delivery<Reply>): Promise<Confirmation | undefined> {
  const { address, isEmpty, deletion } = delivery;
  const devices = await countGroupRecipients(address);
  // Enter in a field submits the form, perhaps before the payload was typed.
  if (!isEmpty && deletion === undefined && devices === 0) return store(delivery, send);
  return new Confirmation({
    label: deletion === undefined ? 'Send' : 'Send and delete',
    effect: (
      <p>
        {deletion ?? (isEmpty && 'The message is empty.')}
        {devices > 0 && ` This is a command to ${plural(devices, 'device')}, and cannot be recalled.`}
      </p>
    ),
    async run(commit) {
      if ((await countGroupRecipients(address)) > devices) throw new ApiError(412, 'The group has grown.');
      return store(delivery, commit);
    },
  });
}

/** Resolves to 0 unless the topic is that of a group's commands, and the user may count its devices. */
async function countGroupRecipients(topic: string): Promise<number> {
  const to = topic.split('/').find((level) => level.startsWith('@'));
  if (to === undefined) return 0;
  try {
    const group = await get<Recipients>(withQuery('command-recipients', { to }));
    return `${topic}/`.startsWith(`${group.mqttTopic}/`) ? group.devices : 0;
  } catch (error) {
    if (error instanceof ApiError && [400, 403, 404, 409].includes(error.status)) return 0;
    throw error;
  }
}

async function store<Reply>(
  { post, onStored }: Delivery<Reply>,
  commit: Commit,
): Promise<Confirmation | undefined> {
  try {
    onStored(await post(commit, { createTopic: false }));
    return undefined;
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 404 && error.field === 'topic')) throw error;
    return new Confirmation({
      label: 'Create topic and send',
      effect: <p>{toSentence(error.message)} Check the name, because sending creates it.</p>,
      run: (again) => post(again, {}).then(onStored),
    });
  }
}
