// The records that a queue or sink has not delivered: their links, their listing, and their dismissal.

import type { Page } from '../../admin/http/paging.ts';
import type { Commit } from '../api/changes.ts';
import { get } from '../api/client.ts';
import type { Position } from '../api/types.ts';
import { plural } from '../format/numbers.ts';
import { recordLink } from '../records/query.ts';
import { withQuery } from '../state/route.ts';
import { Confirm } from '../ui/confirm.tsx';
import type { ActionProps } from '../ui/dialog.tsx';

const RECORDS_PER_REQUEST = 1000;

export const nameOf = ({ topic, partition, offset }: Position) => `${topic}/${partition} offset ${offset}`;

export const positionOf = ({ topic, partition, offset }: Position): Position => ({
  topic,
  partition,
  offset,
});

export function RecordLink({ record }: { record: Position }) {
  return <a href={recordLink(record)}>{nameOf(record)}</a>;
}

/** @param url of a queue or sink */
export function DismissRecord({ url, record }: { url: string; record: Position }) {
  return (
    <Confirm label="Dismiss" kind="quiet" onConfirm={(commit) => dismiss(commit, url, { records: [record] })}>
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
  text: `Stop reporting the loss of ${plural(lost, 'record', 'at-most')}?`,
  lost,
});

export async function listGivenUp<Item extends Position>(url: string): Promise<Item[]> {
  const records: Item[] = [];
  let cursor: string | undefined;
  do {
    const page = await get<Page<Item>>(withQuery(`${url}/given-up`, { limit: RECORDS_PER_REQUEST, cursor }));
    records.push(...page.items);
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
  return records;
}

export async function givenUpRecords(url: string): Promise<Dismissal> {
  const records = await listGivenUp(url);
  const text = `Forget ${plural(records.length, 'given-up record')}? They stay in their topics, but cannot be sent again.`;
  return { text, records };
}

/** Divides the records among requests. */
export function inRequests(records: readonly Position[]): Position[][] {
  return Array.from({ length: Math.ceil(records.length / RECORDS_PER_REQUEST) }, (_, index) =>
    records.slice(index * RECORDS_PER_REQUEST, (index + 1) * RECORDS_PER_REQUEST).map(positionOf),
  );
}

async function dismiss(
  commit: Commit,
  url: string,
  { records = [], lost, deadLetters }: Omit<Dismissal, 'text'>,
) {
  const bodies = [
    ...inRequests(records).map((part) => ({ records: part })),
    ...(lost || deadLetters ? [{ lost, deadLetters }] : []),
  ];
  for (const body of bodies) await commit('POST', `${url}/given-up:dismiss`, body);
}

interface DismissProps extends ActionProps {
  url: string;
  /** Called once, when the dialog opens. Records that fail later are not dismissed. */
  select(): Dismissal | Promise<Dismissal>;
}

export function Dismiss({ url, select, ...button }: DismissProps) {
  return (
    <Confirm {...button} preview={select} onConfirm={(commit, dismissal) => dismiss(commit, url, dismissal)}>
      {({ text }: Dismissal) => <p>{text}</p>}
    </Confirm>
  );
}
