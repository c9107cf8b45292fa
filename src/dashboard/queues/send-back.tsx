// Sends a queue's failed jobs back to its workers: those that the dialog has shown, and no later ones.
import type { QueueDetail, Redriven } from '../../admin/queues/schemas.ts';
import type { Commit } from '../api/changes.ts';
import { get, path } from '../api/client.ts';
import type { Position } from '../api/types.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { Confirm } from '../ui/confirm.tsx';
import { inRequests, listGivenUp, nameOf } from './undelivered.tsx';

interface Selection extends Partial<Pick<QueueDetail, 'deadLetters' | 'deadLetterRange'>> {
  records: Position[];
}

export function SendBack({ queue: { name, deadLetterTopic } }: { queue: QueueDetail }) {
  const url = path`queues/${name}`;
  const select = async (): Promise<Selection> => ({
    ...(await get<QueueDetail>(url)),
    records: await listGivenUp(url),
  });
  return (
    <Confirm
      label={deadLetterTopic ? 'Send dead letters back' : 'Send given-up records back'}
      kind="primary"
      preview={select}
      onConfirm={(commit, selection) => redrive(commit, name, selection)}
      report={report}
    >
      {({ records, deadLetters = 0 }: Selection) => (
        <p>
          Deliver {(records.length > 0 || !deadLetterTopic) && plural(records.length, 'given-up record')}
          {records.length > 0 && deadLetterTopic && ' and '}
          {deadLetterTopic && (
            <>
              the records of {plural(deadLetters, 'dead letter')} in <b>{deadLetterTopic}</b>
            </>
          )}{' '}
          to this queue's members again?
        </p>
      )}
    </Confirm>
  );
}

export function SendOneBack({ queue, record }: { queue: string; record: Position }) {
  return (
    <Confirm
      label="Send back"
      kind="quiet"
      onConfirm={(commit) => redrive(commit, queue, { records: [record] })}
      report={report}
    >
      Deliver {nameOf(record)} to this queue's members again?
    </Confirm>
  );
}

async function redrive(
  commit: Commit,
  queue: string,
  { records, deadLetters, deadLetterRange }: Selection,
): Promise<Redriven> {
  const bodies = [
    ...inRequests(records).map((part) => ({ records: part })),
    ...(deadLetters ? [{ deadLetters: deadLetterRange }] : []),
  ];
  const total = { count: 0, missing: 0, isComplete: true };
  for (const body of bodies) {
    const result = await commit<Redriven>('POST', path`queues/${queue}/given-up:redrive`, body);
    total.count += result.count;
    total.missing += result.missing;
    total.isComplete &&= result.isComplete;
  }
  return total;
}

function report({ count, missing, isComplete }: Redriven) {
  return (
    <p>
      Sent {plural(count, 'record')} back.
      {missing > 0 && ` No longer in their topic: ${formatCount(missing)}.`}
      {!isComplete && ' More records remain.'}
    </p>
  );
}
