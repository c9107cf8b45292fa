import type { Page } from '../../admin/http/paging.ts';
import type { TopicValidation } from '../../admin/topics/validation-routes.ts';
import type { ConfigEntry } from '../../admin/topics/views.ts';
import { useApi } from '../api/hooks.ts';
import { formatCount, formatTime } from '../format/numbers.ts';
import { link, withQuery } from '../state/route.ts';
import { Badge, Card } from '../ui/layout.tsx';
import { Loaded } from '../ui/states.tsx';
import { ValidationSwitch } from './validation-switch.tsx';

export function Validation({
  topic,
  config,
  isEditable,
}: {
  topic: string;
  config: readonly ConfigEntry[];
  isEditable: boolean;
}) {
  const resource = useApi<Page<TopicValidation>>(withQuery('validation', { topic }));
  const status = resource.data?.items[0];
  const hasBindings = status?.bindings !== undefined;
  return (
    <Card
      title="Schema validation"
      actions={
        isEditable &&
        resource.data && <ValidationSwitch topic={topic} config={config} hasBindings={hasBindings} />
      }
    >
      <Loaded resource={resource}>
        {() => (status ? <Status {...status} /> : <p class="muted">Off: the topic accepts any value.</p>)}
      </Loaded>
    </Card>
  );
}

function Status(status: TopicValidation) {
  const { topic, subject, strategy, bindings, checksUnbound, rejectsTopic, lastFailure, lastNotKept } =
    status;
  return (
    <>
      {bindings?.map((binding) => (
        <p class="wrap" key={binding.mqtt}>
          Messages on <b>{binding.mqtt}</b> must match the subject{' '}
          <a href={link('schemas', { subject: binding.subject })}>{binding.subject}</a>
          {binding.message && ` (message ${binding.message})`}.
        </p>
      ))}
      <p class="wrap">
        {bindings && !checksUnbound ? (
          'Other messages are not checked, and count as valid'
        ) : (
          <>
            {bindings ? 'Other messages' : 'Values'} must match the subject{' '}
            <a href={link('schemas', { subject })}>{subject}</a>
            {strategy && ` or a subject ${topic}-<record name>`}
            {bindings && ', if it exists'}
          </>
        )}
        . Since the hub started: {formatCount(status.valid)} valid, {formatCount(status.invalid)} invalid,{' '}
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
    </>
  );
}
