// Filters the records of a request by the fields of their JSON or decoded value. A value that is too large to parse never matches.
import type { RecordCursor, RecordPart } from '../../../protocols/port/index.ts';
import { FieldExpression, InvalidCondition } from '../../features/schemas/decoding/field-expression.ts';
import type { Decoder } from '../decoding/decoding.ts';
import { AdminError } from '../http/errors.ts';
import type { DecodingCondition, RecordCondition } from './filter.ts';

/** @throws AdminError `invalid_request` */
export function fieldCondition(text: string): RecordCondition {
  const expression = parse(text, false);
  return (cursor) => holdsForStored(expression, cursor, 'value');
}

/** Like {@link fieldCondition}, on the decoded key and value. A part that is not decoded is read as JSON. */
export function decodedFieldCondition(text: string, decoder: Decoder): DecodingCondition {
  const expression = parse(text, true);
  return {
    get isExhausted() {
      return decoder.isExhausted;
    },
    test(cursor, partition) {
      // The cursor moves on while the record is decoded.
      const onKey = holdsForStored(expression, cursor, 'key');
      const onValue = holdsForStored(expression, cursor, 'value');
      const selected = decoder.select(cursor, partition, expression.paths);
      if (selected === undefined) return onKey && onValue;
      return selected.then(
        ({ key, value }) =>
          (key === undefined ? onKey : expression.holdsForFields('key', key)) &&
          (value === undefined ? onValue : expression.holdsForFields('value', value)),
      );
    },
  };
}

function holdsForStored(expression: FieldExpression, cursor: RecordCursor, part: RecordPart): boolean {
  if (expression.paths[part].length === 0) return true;
  const start = part === 'key' ? cursor.keyStart : cursor.valueStart;
  const end = part === 'key' ? cursor.keyEnd : cursor.valueEnd;
  return expression.holdsForBytes(part, start < 0 ? null : cursor.bytes.subarray(start, end)) === true;
}

function parse(text: string, hasKeyPaths: boolean): FieldExpression {
  try {
    return new FieldExpression(text, hasKeyPaths);
  } catch (error) {
    if (!(error instanceof InvalidCondition)) throw error;
    throw new AdminError('invalid_request', `where: ${error.message}`, { field: 'where', hint: error.hint });
  }
}
