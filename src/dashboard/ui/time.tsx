// Times are printed in the browser's zone, with its offset, and every time field accepts them.
import { formatLocalTime, formatZone } from '../format/numbers.ts';
import { toAddressTime } from '../format/times.ts';
import { Input, type InputProps } from './controls.tsx';

/** The text of `formatTime` with a smaller zone, for tables. */
export function Time({ ms, precision }: { ms: number | null; precision?: 's' | 'ms' }) {
  const zone = formatZone(ms);
  return (
    <time>
      {formatLocalTime(ms, precision)}
      {zone && <small> {zone}</small>}
    </time>
  );
}

/** Its form refuses anything but a time. Fill it with `fromAddressTime`, and read it with `toAddressTime`. */
export function TimeInput(input: InputProps) {
  return (
    <Input
      placeholder="-24h or 2026-09-01 14:30"
      note={formatZone(Date.now())}
      check={toAddressTime}
      {...input}
    />
  );
}
