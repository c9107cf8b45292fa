import type { ConfigEntry } from '../../admin/topics/views.ts';
import type { Commit } from '../api/changes.ts';
import { ApiError, get, path } from '../api/client.ts';
import { useApi } from '../api/hooks.ts';
import { checkKafkaTopic } from '../format/names.ts';
import { plural } from '../format/numbers.ts';
import { Confirm, ConfirmForm } from '../ui/confirm.tsx';
import { Input, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation } from '../ui/form.tsx';

const VALIDATION = 'polylog.schema.validation';
const REJECTS_TOPIC = 'polylog.schema.rejects.topic';

interface Props {
  topic: string;
  config: readonly ConfigEntry[];
  hasBindings: boolean;
}

export function ValidationSwitch(props: Props) {
  const { topic, config, hasBindings } = props;
  const scope = hasBindings ? ' for other messages' : '';
  if (valueIn(config, VALIDATION).toLowerCase() !== 'true')
    return (
      <Action label={`Turn on validation${scope}`}>{(close) => <TurnOn {...props} close={close} />}</Action>
    );
  return (
    <Confirm
      label={`Turn off validation${scope}`}
      onConfirm={(commit) => commit('PATCH', path`topics/${topic}`, { config: { [VALIDATION]: false } })}
    >
      <b>{topic}</b> will accept any value{hasBindings && ' that matches no binding'}.
    </Confirm>
  );
}

function TurnOn({ topic, config, hasBindings, close }: Props & { close(): void }) {
  const [{ rejectsTopic }, bind] = useFields({ rejectsTopic: valueIn(config, REJECTS_TOPIC) });
  const subject = `${topic}-value`;
  const versions = useApi<number[]>(path`/subjects/${subject}/versions`, 0).data;
  const run = (commit: Commit) =>
    commit('PATCH', path`topics/${topic}`, {
      config: { [VALIDATION]: true, [REJECTS_TOPIC]: rejectsTopic || null },
    });
  async function submit(commit: Commit) {
    if (rejectsTopic && (await isMissing(path`topics/${rejectsTopic}`)))
      throw new FieldError('rejectsTopic', `Topic "${rejectsTopic}" does not exist. Create it first.`);
    if (hasBindings || !(await isMissing(path`/subjects/${subject}/versions`))) return run(commit);
    const effect = (
      <p>
        The subject <b>{subject}</b> has no schema. Until it has one, <b>every new value is refused</b>, and
        MQTT 3 and QoS 0 clients get no error.
      </p>
    );
    return new Confirmation({ label: 'Turn on anyway', effect, run: (again) => run(again).then(close) });
  }
  return (
    <ConfirmForm submit="Turn on" onConfirm={submit} close={close}>
      {() => (
        <>
          <p class="wrap">
            New values must match the subject <b>{subject}</b>
            {versions && `, which has ${plural(versions.length, 'version')}`}. Stored records are not checked.
          </p>
          <Input
            label="Keep invalid messages in"
            placeholder="No topic"
            check={checkKafkaTopic}
            {...bind('rejectsTopic')}
          />
        </>
      )}
    </ConfirmForm>
  );
}

function valueIn(config: readonly ConfigEntry[], name: string): string {
  return config.find((entry) => entry.name === name)?.value ?? '';
}

function isMissing(url: string): Promise<boolean> {
  return get(url).then(
    () => false,
    (error: unknown) => error instanceof ApiError && error.status === 404,
  );
}
