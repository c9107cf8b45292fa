// Renders the subset of JSON Schema that the admin API uses. Its schemas are not recursive.
import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { TextBlock } from '../ui/text-block.tsx';

export interface Schema {
  $ref?: string;
  type?: string | string[];
  description?: string;
  enum?: unknown[];
  anyOf?: Schema[];
  items?: Schema;
  properties?: Record<string, Schema>;
  required?: string[];
  examples?: unknown[];
}

export const Schemas = createContext<Record<string, Schema>>({});

/** Text with `code` spans. */
export function Prose({ text }: { text: string | undefined }) {
  return (
    text && (
      <span class="muted">
        {text.split('`').map((part, index) => (index % 2 === 1 ? <code key={index}>{part}</code> : part))}
      </span>
    )
  );
}

function typeName(schema: Schema): string {
  if (schema.$ref) return schema.$ref.split('/').at(-1)!;
  if (schema.enum) return schema.enum.map((value) => JSON.stringify(value)).join(' | ');
  if (schema.anyOf) return schema.anyOf.map(typeName).join(' | ');
  return schema.items ? `array of ${typeName(schema.items)}` : [schema.type ?? 'any'].flat().join(' | ');
}

export function Property({ name, note, schema }: { name: string; note: string; schema: Schema }) {
  return (
    <div class="property">
      <p>
        <code>{name}</code> <code class="type">{typeName(schema)}</code> <small>{note}</small>
      </p>
      <Prose text={schema.description} />
      <SchemaView schema={schema} />
    </div>
  );
}

export function SchemaView({ schema }: { schema: Schema }) {
  const schemas = useContext(Schemas);
  const { items, anyOf, properties, required, examples } =
    (schema.$ref && schemas[typeName(schema)]) || schema;
  if (items) return <SchemaView schema={items} />;
  if (anyOf)
    return (
      <>
        {anyOf.map((option, index) => (
          <SchemaView key={index} schema={option} />
        ))}
      </>
    );
  if (!properties) return null;
  return (
    <div class="schema">
      {Object.entries(properties).map(([name, property]) => (
        <Property
          key={name}
          name={name}
          note={required?.includes(name) ? '' : 'optional'}
          schema={property}
        />
      ))}
      {examples && <TextBlock>{JSON.stringify(examples[0], null, 2)}</TextBlock>}
    </div>
  );
}
