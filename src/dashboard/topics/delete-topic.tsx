import { useEffect, useRef, useState } from 'preact/hooks';
import type { ClearedRetained } from '../../admin/mqtt/retained.ts';
import type { TopicDetail } from '../../admin/topics/views.ts';
import { ApiError, path, send } from '../api/client.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { link, navigate, withQuery } from '../state/route.ts';
import { Checkbox } from '../ui/controls.tsx';
import { Form } from '../ui/form.tsx';

/** Asks before deleting a topic, and offers to clear the retained messages that would outlast it. */
export function DeleteTopic({ detail, close }: { detail: TopicDetail; close(): void }) {
  const { topic, topicId, records, bytes } = detail;
  const retainedUrl = withQuery('mqtt/retained', { filter: '#', topicId });
  const [retained, setRetained] = useState<number | 'unknown'>(0);
  const [clears, setClears] = useState(false);
  const isDeleted = useRef(false);
  useEffect(() => {
    send<ClearedRetained>('DELETE', withQuery(retainedUrl, { dryRun: true })).then(
      ({ cleared }) => setRetained(cleared),
      // A hub without an MQTT listener serves no retained messages.
      (error) => setRetained(error instanceof ApiError && error.status === 404 ? 0 : 'unknown'),
    );
  }, [retainedUrl]);
  async function run() {
    // A refused deletion must clear nothing. After a failed clearing, the button repeats only that.
    if (!isDeleted.current) await send('DELETE', path`topics/${topic}`);
    isDeleted.current = true;
    if (clears) await send('DELETE', retainedUrl);
    navigate(link('topics'));
    close();
  }
  return (
    <Form submit="Delete topic" kind="danger" onCancel={close} onSubmit={run}>
      <p>
        Delete <b>{topic}</b> and its <b>{plural(records, 'record')}</b> ({formatBytes(bytes)})? This cannot
        be undone.
      </p>
      {retained !== 0 && (
        <>
          <p>
            New subscribers still receive its{' '}
            <b>{retained === 'unknown' ? 'retained messages' : plural(retained, 'retained message')}</b>.
          </p>
          <Checkbox label="Also clear the retained messages" value={clears} onChange={setClears} />
        </>
      )}
    </Form>
  );
}
