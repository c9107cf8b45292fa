import { useApi } from '../api/hooks.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { link } from '../state/route.ts';
import { Badge, Card } from '../ui/layout.tsx';

interface Status {
  subject: string;
  strategy?: string;
  bindings?: { mqtt: string; subject: string; message?: string }[];
  checksUnbound?: true;
  rejectsTopic: string | null;
  valid: number;
  invalid: number;
  unavailable: number;
  kept: number;
  notKept: number;
  lastFailure: {
    atMs: number;
    protocol: string;
    user: string;
    clientId: string | null;
    message: string;
  } | null;
  lastNotKept: { atMs: number; reason: string } | null;
}

export function Validation({ topic }: { topic: string }) {
  const status = useApi<{ items: Status[] }>(`validation?topic=${encodeURIComponent(topic)}`).data?.items[0];
  if (status === undefined) return null;
  const { subject, strategy, bindings, checksUnbound, rejectsTopic, lastFailure, lastNotKept } = status;
  return (
    <Card title="Schema validation">
      {bindings?.map((binding) => (
        <p class="wrap" key={binding.mqtt}>
          Messages on <b>{binding.mqtt}</b> must match the subject <b>{binding.subject}</b>
          {binding.message && ` (message ${binding.message})`}.
        </p>
      ))}
      <p class="wrap">
        {bindings && !checksUnbound ? (
          'Other messages are not checked, and count as valid'
        ) : (
          <>
            {bindings ? 'Other messages' : 'Values'} must match the subject <b>{subject}</b>
            {strategy && ` or a subject ${topic}-<record name>`}
            {bindings && ', if it exists'}
          </>
        )}
        . Since the start: {formatCount(status.valid)} valid, {formatCount(status.invalid)} invalid,{' '}
        {formatCount(status.unavailable)} refused while the registry was unavailable.
      </p>
      {lastFailure !== null && (
        <p class="wrap">
          <Badge tone="bad">invalid</Badge> {formatTime(lastFailure.atMs)}, {lastFailure.protocol}, user{' '}
          {lastFailure.user}
          {lastFailure.clientId && `, client ${lastFailure.clientId}`}: {lastFailure.message}
        </p>
      )}
      {rejectsTopic !== null && (
        <p class="wrap">
          {formatCount(status.kept)} kept in{' '}
          <a href={link('records', { topic: rejectsTopic })}>{rejectsTopic}</a>, {formatCount(status.notKept)}{' '}
          not kept
          {lastNotKept && ` (${formatTime(lastNotKept.atMs)}: ${lastNotKept.reason})`}.
        </p>
      )}
    </Card>
  );
}
