// The view of Protobuf messages that reading and compatibility need. A map is a repeated entry message, as on the wire.

import type { DescEnum, DescField, DescMessage, FileRegistry } from '@bufbuild/protobuf';
import {
  FeatureSet_FieldPresence as Presence,
  FieldDescriptorProto_Type as Type,
} from '@bufbuild/protobuf/wkt';

export interface MessageType {
  readonly name: string;
  readonly fields: Map<number, Field>;
  readonly required: Field[];
}

export interface Field {
  readonly name: string;
  readonly number: number;
  readonly type: Type;
  readonly shape: 'single' | 'list' | 'map';
  readonly message?: MessageType | undefined;
  /** The names of an enum's values. A descriptor would retain its file and all imports. */
  readonly enum?: ReadonlyMap<number, string> | undefined;
  readonly oneof?: string | undefined;
  readonly isPacked?: boolean;
  readonly isRequired?: boolean;
  /** Whether absence differs from the zero value. */
  readonly hasPresence?: boolean;
}

/** Every message of a file and its imports, except map entries, by full name. */
export function messageTypesOf(registry: FileRegistry): Map<string, MessageType> {
  const descriptors = [...registry].filter((type) => type.kind === 'message');
  const types = new Map<string, MessageType>();
  const typeOf = ({ typeName: name }: DescMessage): MessageType => {
    return types.getOrInsertComputed(name, () => ({ name, fields: new Map(), required: [] }));
  };
  const enums = new Map<DescEnum, Field['enum']>();
  const namesOf = (type: DescEnum): Field['enum'] => {
    if (!enums.has(type))
      enums.set(type, new Map(type.values.map(({ number }) => [number, type.value[number]!.name])));
    return enums.get(type);
  };
  for (const descriptor of descriptors) {
    const type = typeOf(descriptor);
    for (const source of descriptor.fields) {
      const field = fieldOf(
        source,
        source.message && typeOf(source.message),
        source.enum && namesOf(source.enum),
      );
      type.fields.set(field.number, field);
      if (field.isRequired) type.required.push(field);
    }
  }
  return types;
}

function fieldOf(source: DescField, message: MessageType | undefined, names: Field['enum']): Field {
  const { name, number } = source;
  const isGroup = 'delimitedEncoding' in source && source.delimitedEncoding;
  const composite = message ? (isGroup ? Type.GROUP : Type.MESSAGE) : Type.ENUM;
  // Scalar types have the numbers of the descriptor's types.
  const value = { type: (source.scalar ?? composite) as Type, message, enum: names };
  if (source.fieldKind === 'list') return { name, number, ...value, shape: 'list', isPacked: source.packed };
  if (source.fieldKind === 'map') {
    const fields = new Map<number, Field>([
      [1, { name: 'key', number: 1, type: source.mapKey as number, shape: 'single' }],
      [2, { name: 'value', number: 2, ...value, shape: 'single', hasPresence: message !== undefined }],
    ]);
    return { name, number, type: Type.MESSAGE, shape: 'map', message: { name: 'map', fields, required: [] } };
  }
  return {
    name,
    number,
    ...value,
    shape: 'single',
    oneof: source.oneof?.name,
    isRequired: source.presence === Presence.LEGACY_REQUIRED,
    hasPresence: source.presence !== Presence.IMPLICIT,
  };
}
