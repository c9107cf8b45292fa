import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { Button, type ButtonKind } from './controls.tsx';
import { type FieldProblem, findBlamedField, findInvalidField, ProblemContext } from './errors.ts';
import { Failure } from './states.tsx';

/** Returned by a form's `onSubmit` to ask first. Any edit of the form withdraws the question. */
export class Confirmation {
  readonly label: string;
  readonly effect: ComponentChildren;
  readonly run: () => unknown;

  /**
   * @param label the text of the button that confirms
   * @param effect the consequences, in numbers
   * @param run does exactly what `effect` states
   */
  constructor({ label, effect, run }: Confirmation) {
    this.label = label;
    this.effect = effect;
    this.run = run;
  }
}

interface FormProps {
  submit: string;
  /** Enter in a field never submits a `danger` form. */
  kind?: ButtonKind;
  /** Puts the fields and the button on one line. */
  inline?: boolean;
  /** May return a {@link Confirmation}. An error with a `field` is shown beside the control with that name. */
  onSubmit(): unknown;
  onCancel?(): void;
  children?: ComponentChildren;
}

interface FormState {
  isBusy?: boolean;
  error?: Error;
  problem?: FieldProblem;
  confirmation?: Confirmation | undefined;
}

/** A form that checks its fields, runs one submission at a time, and shows its question or error. */
export function Form({ submit, kind = 'primary', inline, onSubmit, onCancel, children }: FormProps) {
  const [{ isBusy, error, problem, confirmation }, setState] = useState<FormState>({});
  const element = useRef<HTMLFormElement>(null);
  const edits = useRef(0);
  const isDangerous = kind === 'danger' || confirmation !== undefined;
  useLayoutEffect(() => {
    problem?.control.closest('details')?.setAttribute('open', '');
    problem?.control.focus();
  }, [problem]);

  async function run() {
    if (isBusy) return;
    const form = element.current!;
    const invalid = findInvalidField(form);
    if (invalid) return setState({ problem: invalid });
    const editsBefore = edits.current;
    setState({ isBusy: true, confirmation });
    try {
      const result = await (confirmation?.run ?? onSubmit)();
      setState(
        result instanceof Confirmation && edits.current === editsBefore ? { confirmation: result } : {},
      );
    } catch (thrown) {
      const blamed = findBlamedField(form, thrown as Error);
      setState(blamed ? { problem: blamed } : { error: thrown as Error });
    }
  }

  function handleEdit() {
    edits.current++;
    if (!isBusy && (confirmation || problem)) setState({});
  }

  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: it observes the clicks of buttons, which keys also cause.
    <form
      ref={element}
      noValidate
      class={inline ? 'fields' : 'stack'}
      onInput={handleEdit}
      onClick={({ target }) =>
        (target as Element).matches('button:not(.form-actions *, .effect *)') && handleEdit()
      }
      onSubmit={(event) => {
        event.preventDefault();
        if (!isDangerous) void run();
      }}
    >
      <ProblemContext.Provider value={problem}>{children}</ProblemContext.Provider>
      {confirmation && <Effect key={confirmation.label}>{confirmation.effect}</Effect>}
      {error && <Failure error={error} />}
      <div class="row form-actions">
        {(onCancel || confirmation) && <Button onClick={onCancel ?? handleEdit}>Cancel</Button>}
        {/* A new key drops the focus, so that a second Enter does not press the button in its new role. */}
        <button
          key={`${isDangerous} ${confirmation?.label ?? submit}`}
          type={isDangerous ? 'button' : 'submit'}
          class={`button ${isDangerous ? 'danger' : kind}`}
          aria-disabled={isBusy}
          onClick={(event) => {
            // The second click of a double click could confirm a question that has only just appeared.
            if (event.detail > 1) event.preventDefault();
            else if (isDangerous) void run();
          }}
        >
          {confirmation?.label ?? submit}
        </button>
      </div>
    </form>
  );
}

/** Takes the focus, so that a screen reader reads it and Tab leads to the buttons. */
function Effect({ children }: { children: ComponentChildren }) {
  const element = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => element.current!.focus(), []);
  return (
    <div ref={element} class="effect stack" role="status" tabIndex={-1}>
      {children}
    </div>
  );
}
