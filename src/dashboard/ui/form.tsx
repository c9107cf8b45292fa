import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { type Commit, createCommit, isOutgrown, pendingChanges } from '../api/changes.ts';
import { abandon } from './abandoned.tsx';
import { Button } from './controls.tsx';
import { type FieldProblem, findBlamedField, findInvalidField, ProblemContext } from './errors.ts';
import { Failure } from './states.tsx';

/**
 * Returned by a form's `onSubmit` to ask first. Any edit of the form withdraws the question. If the hub finds that
 * more is affected than `run` has confirmed, the form calls `onSubmit` again for a new question.
 */
export class Confirmation {
  readonly label: string;
  readonly effect: ComponentChildren;
  readonly run: (commit: Commit) => unknown;
  readonly growing?: string | undefined;

  /**
   * @param label the text of the button that confirms
   * @param effect the consequences, in numbers
   * @param run does exactly what `effect` states
   * @param growing names things that can arrive faster than a user confirms. A second question includes the new ones.
   */
  constructor({ label, effect, run, growing }: Confirmation) {
    this.label = label;
    this.effect = effect;
    this.run = run;
    this.growing = growing;
  }
}

interface FormProps {
  submit: string;
  kind?: 'primary' | 'quiet';
  /** A question that is open from the start, and that edits do not withdraw. Use it through `Confirm`. */
  standing?: Confirmation;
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
  /** Whether the open question follows one that was outgrown. */
  isRepeat?: boolean | undefined;
}

/** A form that checks its fields, runs one submission at a time, and shows its question or error. */
export function Form({
  submit,
  kind = 'primary',
  standing,
  inline,
  onSubmit,
  onCancel,
  children,
}: FormProps) {
  const [{ isBusy, error, problem, confirmation, isRepeat }, setState] = useState<FormState>({});
  const element = useRef<HTMLFormElement>(null);
  const edits = useRef(0);
  const question = confirmation ?? standing;
  const includedNew = isRepeat ? question?.growing : undefined;
  const label = `${question?.label ?? submit}${includedNew ? `, including new ${includedNew}` : ''}`;
  /** The label of the button whose work is in progress. */
  const running = useRef<string | undefined>(undefined);
  useLayoutEffect(
    () => () => {
      const change = [...pendingChanges].at(-1);
      if (running.current !== undefined && change !== undefined) abandon(running.current, change);
    },
    [],
  );
  useLayoutEffect(() => {
    // A dialog chooses its focus when it opens, which can be before the question has loaded.
    if (standing)
      element.current!.querySelector<HTMLElement>('input:not([type=checkbox]), select, button')!.focus();
  }, []);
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
    setState({ isBusy: true, confirmation, isRepeat });
    running.current = label;
    try {
      const { result, isOutdated } = await act();
      const isCurrent = result instanceof Confirmation && edits.current === editsBefore;
      setState({ confirmation: isCurrent ? result : undefined, isRepeat: isOutdated });
    } catch (thrown) {
      const blamed = findBlamedField(form, thrown as Error);
      setState({
        isRepeat: standing && isRepeat,
        ...(blamed ? { problem: blamed } : { error: thrown as Error }),
      });
    } finally {
      running.current = undefined;
    }
  }

  async function act(): Promise<{ result: unknown; isOutdated?: true }> {
    if (question === undefined) return { result: await onSubmit() };
    try {
      return { result: await question.run(createCommit(includedNew !== undefined)) };
    } catch (thrown) {
      if (!isOutgrown(thrown)) throw thrown;
      return { result: await onSubmit(), isOutdated: true };
    }
  }

  function handleEdit() {
    edits.current++;
    if (!isBusy && (confirmation || problem)) setState({ isRepeat: standing && isRepeat });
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
        if (!question) void run();
      }}
    >
      <ProblemContext.Provider value={problem}>{children}</ProblemContext.Provider>
      {confirmation && <Effect key={confirmation.label}>{confirmation.effect}</Effect>}
      {isRepeat && question && (
        <p class="notice warning" role="alert">
          Nothing was changed, because this now affects more than you confirmed. Check the new numbers.
        </p>
      )}
      {error && <Failure error={error} />}
      <div class="row form-actions">
        {(onCancel || confirmation) && <Button onClick={onCancel ?? handleEdit}>Cancel</Button>}
        {/* A new key drops the focus, so that a second Enter does not press the button in its new role. */}
        <button
          key={`${Boolean(question)} ${label}`}
          type={question ? 'button' : 'submit'}
          class={`button ${question ? 'danger' : kind}`}
          aria-disabled={isBusy}
          onClick={(event) => {
            // The second click of a double click could confirm a question that has only just appeared.
            if (event.detail > 1) event.preventDefault();
            else if (question) void run();
          }}
        >
          {label}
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
