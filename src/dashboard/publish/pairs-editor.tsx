import type { Encoding } from '../api/types.ts';
import { Button, Input } from '../ui/controls.tsx';

export interface Pair {
  name: string;
  value: string | null;
  valueEncoding?: Encoding;
}

/** Edits an ordered list of headers or user properties. Names may repeat. */
export function PairsEditor({
  noun,
  value: pairs,
  onChange,
}: {
  noun: string;
  value: Pair[];
  onChange(pairs: Pair[]): void;
}) {
  return (
    <>
      {pairs.map((pair, index) => (
        <div key={index} class="fields">
          <Input
            label={`${noun} name`}
            value={pair.name}
            onChange={(name) => onChange(pairs.with(index, { ...pair, name }))}
          />
          <Input
            label={`${noun} value${pair.valueEncoding === 'base64' ? ' (base64)' : ''}`}
            value={pair.value ?? ''}
            onChange={(value) => onChange(pairs.with(index, { ...pair, value }))}
          />
          <Button kind="quiet" onClick={() => onChange(pairs.toSpliced(index, 1))}>
            Remove
          </Button>
        </div>
      ))}
      <div class="row">
        <Button onClick={() => onChange([...pairs, { name: '', value: '' }])}>
          Add {noun.toLowerCase()}
        </Button>
      </div>
    </>
  );
}
