import { parseTree } from 'jsonc-parser';
import { keywordWarnings } from '../../features/schemas/formats/json-keywords.ts';
import { send } from '../api/changes.ts';
import { ApiError, path } from '../api/client.ts';
import { checkTrimmed } from '../format/names.ts';
import { link, navigate } from '../state/route.ts';
import { Input, Select, TextArea, useFields } from '../ui/controls.tsx';
import { Action } from '../ui/dialog.tsx';
import { FieldError } from '../ui/errors.ts';
import { Confirmation, Form } from '../ui/form.tsx';
import { type RegisteredVersion, schemaText, TYPE_NAMES } from './registry.ts';

/** The statuses of an incompatible and of an invalid schema. */
const SCHEMA_FAULTS = [409, 422];

interface Props {
  /** The initial subject. */
  subject?: string | undefined;
  /** The version that a new one starts from. */
  base?: RegisteredVersion | undefined;
}

export function RegisterSchema(props: Props) {
  return (
    <Action label={props.base ? 'New version' : 'Register schema'} kind={props.base ? undefined : 'primary'}>
      {(close) => <RegisterForm {...props} close={close} />}
    </Action>
  );
}

function warningsOf(schema: string): string[] {
  try {
    JSON.parse(schema);
    return keywordWarnings(parseTree(schema)!).map(
      ({ offset, message }) => `Line ${schema.slice(0, offset).split('\n').length}: ${message}`,
    );
  } catch {
    // The registry explains a text that is not JSON, or is nested too deeply.
    return [];
  }
}

function RegisterForm({ base, close, ...initial }: Props & { close(): void }) {
  const [{ subject, schemaType, schema }, bind] = useFields({
    subject: base?.subject ?? initial.subject ?? '',
    schemaType: String(base ? (base.schemaType ?? 'AVRO') : 'JSON'),
    schema: base ? schemaText(base) : '',
  });
  const references = base?.references ?? [];
  function check() {
    if (schema.trim() === '') throw new FieldError('schema', 'Definition is required.');
    const warnings = schemaType === 'JSON' ? warningsOf(schema) : [];
    if (warnings.length === 0) return register();
    const effect = warnings.map((warning) => <p key={warning}>{warning}</p>);
    return new Confirmation({ label: 'Register anyway', effect, run: register });
  }
  async function register() {
    const body = { schemaType, schema, references };
    const { version } = await send<Partial<RegisteredVersion>>(
      'POST',
      path`/subjects/${subject}/versions`,
      body,
    ).catch((error: Error) => {
      const isOfSchema = error instanceof ApiError && SCHEMA_FAULTS.includes(error.status);
      throw isOfSchema ? new FieldError('schema', error.message) : error;
    });
    close();
    navigate(link('schemas', { subject, version }));
  }
  return (
    <Form submit="Register" onSubmit={check} onCancel={close}>
      <div class="fields">
        {!base && (
          <Input
            label="Subject"
            placeholder="TOPIC-value"
            required
            check={checkTrimmed}
            {...bind('subject')}
          />
        )}
        <Select label="Type" options={TYPE_NAMES} {...bind('schemaType')} />
      </div>
      <TextArea label="Definition" rows={14} {...bind('schema')} />
      {references.length > 0 && (
        <p class="muted">It keeps the references to {references.map(({ name }) => name).join(', ')}.</p>
      )}
    </Form>
  );
}
