import { parseQuantity, type QuantityKind } from '../format/quantities.ts';
import { Input, type InputProps } from './controls.tsx';

/**
 * A duration or a size. Its form refuses a value without a unit; read the value with `parseQuantity`.
 * @param words other accepted values, such as `unlimited`
 */
export function QuantityInput({
  kind,
  words = [],
  ...input
}: InputProps & { kind: QuantityKind; words?: readonly string[] }) {
  return (
    <Input
      placeholder={kind === 'duration' ? '30s, 12h or 7d' : '64MiB or 1GiB'}
      check={(text) => words.includes(text.trim()) || parseQuantity(kind, text)}
      {...input}
    />
  );
}
