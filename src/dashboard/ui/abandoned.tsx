// Reports a change whose form was closed before the hub had answered.
import type { PendingChange } from '../api/changes.ts';
import { reloadAll } from '../api/client.ts';
import { Store, useStore } from '../state/store.ts';
import { Button } from './controls.tsx';
import { toSentence } from './errors.ts';

const notice = new Store<string | undefined>(undefined);

/** @param label names the change */
export function abandon(label: string, { doubt, answer }: PendingChange): void {
  notice.set(`“${label}” was closed before the hub answered. ${doubt}`);
  void answer
    .then(
      () => notice.set(`The hub has carried out “${label}” after it was closed.`),
      (error: Error) => notice.set(`“${label}”: ${toSentence(error.message)}`),
    )
    .then(reloadAll);
}

export function AbandonedChange() {
  const text = useStore(notice);
  if (text === undefined) return null;
  return (
    <div class="notice warning" role="alert">
      {text}
      <Button onClick={() => notice.set(undefined)}>OK</Button>
    </div>
  );
}
