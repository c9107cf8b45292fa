import { outage } from '../api/client.ts';
import { formatTime } from '../format/numbers.ts';
import { useStore } from '../state/store.ts';

export function OutageNotice() {
  const current = useStore(outage);
  if (current === undefined) return null;
  const { message, lastAnswerMs } = current;
  return (
    <div class="notice bad outage" role="alert">
      {message} {lastAnswerMs !== undefined && `It last answered at ${formatTime(lastAnswerMs)}. `}
      Reconnecting…
    </div>
  );
}
