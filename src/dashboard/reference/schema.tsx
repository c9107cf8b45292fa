// Renders the subset of JSON Schema that the admin API uses. Its schemas are not recursive.
import { createContext, Fragment } from 'preact';
import { useContext } from 'preact/hooks';
import { TextBlock } from '../ui/text-block.tsx';

export interface Schema {
  $ref?: string;
  type?: string | string[];
  description?: string;
  enum?: unknown[];
  const?: unknown;
  anyOf?: Schema[];
  oneOf?: Schema[];
  additionalProperties?: Schema | boolean;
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

const nameOf = ({ $ref = '' }: Schema): string => $ref.split('/').at(-1)!;
const optionsOf = ({ anyOf, oneOf }: Schema): Schema[] | undefined => anyOf ?? oneOf;

/** The schema of an array's items, or of the values of a map. */
function elementOf({ items, additionalProperties: values }: Schema): Schema | undefined {
  return items ?? (typeof values === 'object' && Object.keys(values).length > 0 ? values : undefined);
}

function typeName(schema: Schema): string {
  if (schema.$ref) return nameOf(schema);
  const options = optionsOf(schema);
  if (options) return [...new Set(options.map(typeName))].join(' or ');
  const element = elementOf(schema);
  if (element === undefined) return [schema.type ?? 'any'].flat().join(' or ');
  const name = typeName(element);
  return `${schema.items ? 'array' : 'map'} of ${name.includes(' or ') ? `(${name})` : name}`;
}

export function Property({ name, note, schema }: { name: string; note: string; schema: Schema }) {
  return (
    <div class="property">
      <p>
        <code>{name}</code> <code class="type">{typeName(schema)}</code> <small>{note}</small>
      </p>
      <Prose
        text={schema.description ?? optionsOf(schema)?.find(({ description }) => description)?.description}
      />
      <SchemaView schema={schema} />
    </div>
  );
}

function Values({ values }: { values: readonly unknown[] }) {
  return (
    <p class="values">
      <span class="muted">{values.length === 1 ? 'Always' : 'One of'}</span>{' '}
      {values.map((value) => (
        <Fragment key={value}>
          <code>{String(value)}</code>{' '}
        </Fragment>
      ))}
    </p>
  );
}

/** Numbers the alternatives if several have fields, which would otherwise read as one object. */
function Alternatives({ options }: { options: readonly Schema[] }) {
  const values = options.flatMap(valuesOf);
  const structured = options.filter((option) => option.$ref ?? option.properties ?? elementOf(option));
  return (
    <>
      {values.length > 0 && <Values values={values} />}
      {structured.map((option, index) =>
        structured.length === 1 ? (
          <SchemaView key={index} schema={option} />
        ) : (
          <div key={index} class="schema">
            <Property name={`Alternative ${index + 1}`} note="" schema={option} />
          </div>
        ),
      )}
    </>
  );
}

const valuesOf = (schema: Schema): unknown[] => schema.enum ?? ('const' in schema ? [schema.const] : []);

export function SchemaView({ schema }: { schema: Schema }) {
  const resolved = useContext(Schemas)[nameOf(schema)] ?? schema;
  const { properties, required, examples } = resolved;
  const [element, options, values] = [elementOf(resolved), optionsOf(resolved), valuesOf(resolved)];
  if (options) return <Alternatives options={options} />;
  if (values.length > 0) return <Values values={values} />;
  if (element && !properties) return <SchemaView schema={element} />;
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
