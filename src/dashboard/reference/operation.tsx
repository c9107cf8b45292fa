import { useState } from 'preact/hooks';
import { Badge } from '../ui/layout.tsx';
import { Property, Prose, type Schema, SchemaView } from './schema.tsx';

interface Body {
  description?: string;
  content?: Record<string, { schema: Schema }>;
}

export interface Operation {
  operationId: string;
  summary: string;
  tags: string[];
  'x-role'?: string;
  parameters?: { name: string; in: string; required?: boolean; description?: string; schema: Schema }[];
  requestBody?: Body;
  responses: Record<string, Body>;
}

const TONES: Record<string, 'good' | 'bad'> = { get: 'good', delete: 'bad' };

export function OperationView({
  method,
  path,
  operation,
  roles,
}: {
  roles: Readonly<Record<string, string>>;
  method: string;
  path: string;
  operation: Operation;
}) {
  const [isOpen, setOpen] = useState(false);
  const { summary, parameters = [], requestBody, responses, 'x-role': role = 'anyone' } = operation;
  return (
    <details class="operation" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <Badge tone={TONES[method] ?? 'kafka'}>{method.toUpperCase()}</Badge>
        <code>{path}</code>
        <Prose text={summary} />
      </summary>
      {isOpen && (
        <div class="stack">
          <p>
            Least role: <code>{role}</code>. {roles[role]}
          </p>
          {parameters.length > 0 && <h3>Parameters</h3>}
          {parameters.map(({ name, required, schema, ...parameter }) => (
            <Property
              key={name}
              name={name}
              note={`in ${parameter.in}${required ? '' : ', optional'}`}
              schema={{ ...schema, ...parameter }}
            />
          ))}
          {requestBody && <BodyView title="Request body" {...requestBody} />}
          {Object.entries(responses).map(([status, body]) => (
            <BodyView key={status} title={`Response ${status}`} {...body} />
          ))}
        </div>
      )}
    </details>
  );
}

function BodyView({ title, description, content = {} }: Body & { title: string }) {
  return (
    <>
      <h3>{title}</h3>
      <Prose text={description} />
      {Object.entries(content).map(([type, { schema }]) => (
        <details key={type} open={!/[45]\d\d|default/.test(title)}>
          <summary>{type}</summary>
          <SchemaView schema={schema} />
        </details>
      ))}
    </>
  );
}
