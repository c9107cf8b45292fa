// The records that a queue or sink has not delivered: their links, and their dismissal.
import { useEffect, useState } from 'preact/hooks';
import type { Page } from '../../admin/http/paging.ts';
import { get, send } from '../api/client.ts';
import type { Resource } from '../api/hooks.ts';
import type { Position } from '../api/types.ts';
import { plural } from '../format/numbers.ts';
import { recordLink } from '../records/query.ts';
import { withQuery } from '../state/route.ts';
import type { ButtonKind } from '../ui/controls.tsx';
import { Action, Confirm } from '../ui/dialog.tsx';
import { Form } from '../ui/form.tsx';
import { Loaded } from '../ui/states.tsx';

const RECORDS_PER_REQUEST = 1000;

export const nameOf = ({ topic, partition, offset }: Position) => `${topic}/${partition} offset ${offset}`;

const positionOf = ({ topic, partition, offset }: Position): Position => ({ topic, partition, offset });

export function RecordLink({ record }: { record: Position }) {
  return <a href={recordLink(record)}>{nameOf(record)}</a>;
}

/** @param url of a queue or sink */
export function DismissRecord({ url, record }: { url: string; record: Position }) {
  return (
    <Confirm label="Dismiss" kind="quiet" onConfirm={() => dismiss(url, { records: [positionOf(record)] })}>
      Forget {nameOf(record)}? It stays in its topic, but cannot be sent again.
    </Confirm>
  );
}

/** Part of a dismissal request, and its description. */
interface Dismissal {
  text: string;
  records?: Position[];
  lost?: number;
  deadLetters?: unknown;
}

export const lostRecords = (lost: number): Dismissal => ({
  text: `Stop reporting the loss of ${plural(lost, 'record')}?`,
  lost,
});

export async function givenUpRecords(url: string): Promise<Dismissal> {
  const records: Position[] = [];
  let cursor: string | undefined;
  do {
    const page = await get<Page<Position>>(
      withQuery(`${url}/given-up`, { limit: RECORDS_PER_REQUEST, cursor }),
    );
    records.push(...page.items.map(positionOf));
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
  const text = `Forget ${plural(records.length, 'given-up record')}? They stay in their topics, but cannot be sent again.`;
  return { text, records };
}

async function dismiss(url: string, { records = [], lost, deadLetters }: Omit<Dismissal, 'text'>) {
  await send('POST', `${url}/given-up:dismiss`, {
    records: records.slice(0, RECORDS_PER_REQUEST),
    lost,
    deadLetters,
  });
  if (records.length > RECORDS_PER_REQUEST)
    await dismiss(url, { records: records.slice(RECORDS_PER_REQUEST) });
}

interface DismissProps {
  url: string;
  label: string;
  kind?: ButtonKind;
  /** Called once, when the dialog opens. Records that fail later are not dismissed. */
  select(): Dismissal | Promise<Dismissal>;
}

export function Dismiss(props: DismissProps) {
  return <Action {...props}>{(close) => <DismissForm {...props} close={close} />}</Action>;
}

function DismissForm({ url, label, select, close }: DismissProps & { close(): void }) {
  const [selection, setSelection] = useState<Resource<Dismissal>>({});
  useEffect(() => {
    Promise.resolve(select()).then(
      (data) => setSelection({ data }),
      (error: Error) => setSelection({ error }),
    );
  }, []);
  return (
    <Loaded resource={selection}>
      {(dismissal) => (
        <Form
          submit={label}
          kind="danger"
          onCancel={close}
          onSubmit={() => dismiss(url, dismissal).then(close)}
        >
          <p>{dismissal.text}</p>
        </Form>
      )}
    </Loaded>
  );
}
