// The label `field` omits the quotes of a path such as `air."PM2.5"`, because Grafana inserts variables into queries
// without escaping quotes. One label can therefore stand for several paths.
import { FIELD_LENGTH_MAX, parseField } from '../../series/fields.ts';

/** Each dot doubles the number of paths. */
const DOTS_MAX = 6;

export function fieldLabel(field: string): string {
  if (!field.includes('"')) return field;
  const label = parseField(field)?.join('.') ?? field;
  return isPlain(label) ? label : field;
}

/** The paths that have this label. Undefined if they cannot be listed. */
export function fieldsOfLabel(label: string): string[] | undefined {
  if (label.length > FIELD_LENGTH_MAX || parseField(label) === undefined) return undefined;
  if (!isPlain(label)) return [label];
  const parts = label.split('.');
  return parts.length - 1 > DOTS_MAX ? undefined : pathsOf(parts);
}

function isPlain(label: string): boolean {
  return label.split('.').every((part) => !/^\*?$|"/.test(part));
}

function pathsOf(parts: readonly string[]): string[] {
  return parts.flatMap((part, index) => {
    const name = index === 0 ? part : JSON.stringify(parts.slice(0, index + 1).join('.'));
    const rest = parts.slice(index + 1);
    return rest.length === 0 ? [name] : pathsOf(rest).map((path) => `${name}.${path}`);
  });
}
