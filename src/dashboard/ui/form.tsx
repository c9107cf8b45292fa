import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { Button, type ButtonKind } from './controls.tsx';
import { Failure } from './states.tsx';

interface FormProps {
  submit: string;
  kind?: ButtonKind;
  /** Puts the fields and the button on one line. */
  inline?: boolean;
  onSubmit(): unknown;
  onCancel?(): void;
  children?: ComponentChildren;
}

/** A form that runs one submission at a time and shows its error. */
export function Form({ submit, kind = 'primary', inline, onSubmit, onCancel, children }: FormProps) {
  const [{ isBusy, error }, setState] = useState<{ isBusy?: boolean; error?: Error }>({});
  async function handleSubmit(event: Event) {
    event.preventDefault();
    if (isBusy) return;
    setState({ isBusy: true });
    try {
      await onSubmit();
      setState({});
    } catch (thrown) {
      setState({ error: thrown as Error });
    }
  }
  return (
    <form class={inline ? 'fields' : 'stack'} onSubmit={handleSubmit}>
      {children}
      {error && <Failure error={error} />}
      <div class="row form-actions">
        {onCancel && <Button onClick={onCancel}>Cancel</Button>}
        <button type="submit" class={`button ${kind}`} aria-disabled={isBusy} onClick={ignoreDoubleClick}>
          {submit}
        </button>
      </div>
    </form>
  );
}

/** The second click could confirm a preview that has only just appeared. */
function ignoreDoubleClick(event: MouseEvent): void {
  if (event.detail > 1) event.preventDefault();
}
