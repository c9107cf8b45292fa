import { ApiError, send } from '../api/client.ts';
import { withQuery } from '../state/route.ts';
import { toSentence } from '../ui/errors.ts';
import { Confirmation } from '../ui/form.tsx';

interface Delivery<Reply> {
  url: string;
  body: object;
  /** States the data that the message deletes, if any. */
  deletion: string | undefined;
  onStored(reply: Reply): void;
}

/** Sends a message, or returns a question if it would delete data or create a topic. */
export async function deliver<Reply>(delivery: Delivery<Reply>): Promise<Confirmation | undefined> {
  const { url, body, deletion, onStored } = delivery;
  if (deletion !== undefined) {
    const run = () => deliver({ ...delivery, deletion: undefined });
    return new Confirmation({ label: 'Send and delete', effect: <p>{deletion}</p>, run });
  }
  try {
    onStored(await send<Reply>('POST', withQuery(url, { createTopic: false }), body));
    return undefined;
  } catch (error) {
    if (!(error instanceof ApiError && error.status === 404 && error.field === 'topic')) throw error;
    return new Confirmation({
      label: 'Create topic and send',
      effect: <p>{toSentence(error.message)} Check the name, because sending creates it.</p>,
      run: () => send<Reply>('POST', url, body).then(onStored),
    });
  }
}
