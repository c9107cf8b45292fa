import { useState } from 'preact/hooks';
import type { RecordForms } from '../../admin/mqtt/record-forms.ts';
import { API_ROOT } from '../api/client.ts';
import { useApi, useMayPublish } from '../api/hooks.ts';
import type { LogRecord } from '../api/types.ts';
import { formatBytes } from '../format/numbers.ts';
import { keyOf } from '../format/payload.ts';
import { link, setParams, withQuery } from '../state/route.ts';
import { Button } from '../ui/controls.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Loaded } from '../ui/states.tsx';
import { BothForms } from './both-forms.tsx';
import { recordUrl } from './query.ts';
import { ValueViewer } from './value-viewer.tsx';

const INITIAL_BYTES = 64 * 1024;
/** Larger values can only be downloaded. */
const DISPLAYED_BYTES_MAX = 4 * 1024 * 1024;

/** @param topicId the topic of the list. A new one with the same name has another record at this offset. */
export function RecordDetail({
  topic,
  topicId,
  id,
}: {
  topic: string;
  topicId: string | undefined;
  id: string;
}) {
  const url = recordUrl(topic, id);
  const [valueBytesMax, setValueBytesMax] = useState(INITIAL_BYTES);
  const resource = useApi<LogRecord>(
    withQuery(url, { keyEncoding: 'utf8', valueEncoding: 'utf8', valueBytesMax, decode: 'text', topicId }),
    0,
  );
  const forms = useApi<RecordForms>(`${url}/forms`, 0);
  const mayPublish = useMayPublish();
  const loadAll = (bytes: number) =>
    bytes <= DISPLAYED_BYTES_MAX && (
      <Button onClick={() => setValueBytesMax(DISPLAYED_BYTES_MAX)}>Load all {formatBytes(bytes)}</Button>
    );
  return (
    <Dialog wide title={`Record ${id} of ${topic}`} onClose={() => setParams({ record: '', topicId: '' })}>
      <Loaded resource={resource}>
        {(record) => (
          <>
            <Loaded resource={forms}>{(data) => <BothForms record={record} forms={data} />}</Loaded>
            {record.decodedKey && (
              <ValueViewer title="Key" topic={topic} value={keyOf(record)} loadAll={loadAll} />
            )}
            <ValueViewer title="Value" topic={topic} value={record} loadAll={loadAll} />
            <div class="row form-actions">
              {(['key', 'value'] as const)
                .filter((part) => record[part] !== null)
                .map((part) => (
                  <a
                    key={part}
                    class="button"
                    href={API_ROOT + withQuery(url, { as: part, topicId })}
                    download={`${topic}-${record.partition}-${record.offset}-${part}.bin`}
                  >
                    Download {part}
                  </a>
                ))}
              {mayPublish && (
                <a class="button primary" href={link('publish', { topic, record: id })}>
                  Resend…
                </a>
              )}
            </div>
          </>
        )}
      </Loaded>
    </Dialog>
  );
}
