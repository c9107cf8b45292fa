import { useRef, useState } from 'preact/hooks';
import { BOUND_WORDS } from '../../admin/bounds.ts';
import type { ClearedRetained } from '../../admin/mqtt/retained.ts';
import type { TopicDetail } from '../../admin/topics/views.ts';
import type { Commit } from '../api/changes.ts';
import { ApiError, get, path, query } from '../api/client.ts';
import { formatBytes, plural } from '../format/numbers.ts';
import { link, navigate, withQuery } from '../state/route.ts';
import { ConfirmForm } from '../ui/confirm.tsx';
import { Checkbox } from '../ui/controls.tsx';
import { boundOf, isLive } from './deletion.tsx';

interface Preview extends TopicDetail {
  isLive: boolean;
  retained: number | 'unknown';
}

/** Asks before deleting a topic, and offers to clear the retained messages that would outlast it. */
export function DeleteTopic({ topic, close }: { topic: string; close(): void }) {
  const [clears, setClears] = useState(false);
  const deleted = useRef<Preview | undefined>(undefined);
  async function preview(): Promise<Preview> {
    const detail = deleted.current ?? {
      isLive: await isLive(topic),
      ...(await get<TopicDetail>(path`topics/${topic}`)),
    };
    return { ...detail, retained: await countRetained(detail.topicId) };
  }
  async function run(commit: Commit, shown: Preview) {
    const { topicId, records, retained } = shown;
    // A refused deletion must clear nothing. After a failed clearing, the button repeats only that.
    if (!deleted.current)
      await commit('DELETE', withQuery(path`topics/${topic}`, { topicId }), undefined, {
        confirmed: records,
      });
    deleted.current = shown;
    const limit = retained === 'unknown' ? {} : { confirmed: retained };
    if (clears)
      await commit('DELETE', withQuery('mqtt/retained', { filter: '#', topicId }), undefined, limit);
    navigate(link('topics'));
  }
  return (
    <ConfirmForm submit="Delete topic" growing="records" preview={preview} onConfirm={run} close={close}>
      {({ isLive, records, recordsBound, bytes, retained }: Preview) => (
        <>
          <p>
            Delete <b>{topic}</b> and {BOUND_WORDS[boundOf(recordsBound, isLive)] || 'its '}
            <b>{plural(records, 'record')}</b> ({formatBytes(bytes)})? This cannot be undone.
            {isLive && recordsBound === 'at-most' && ' New records are still arriving.'}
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
        </>
      )}
    </ConfirmForm>
  );
}

function countRetained(topicId: string): Promise<Preview['retained']> {
  return query<ClearedRetained>(
    'DELETE',
    withQuery('mqtt/retained', { filter: '#', topicId, dryRun: true }),
  ).then(
    ({ cleared }) => cleared,
    // A hub without an MQTT listener serves no retained messages.
    (error) => (error instanceof ApiError && error.status === 404 ? 0 : 'unknown'),
  );
}
