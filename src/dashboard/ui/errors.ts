// Turns an error into a sentence, and finds the field of a form that it belongs to.
import { createContext } from 'preact';

type Control = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;

export interface FieldProblem {
  readonly control: Control;
  readonly message: string;
}

/** The problem that the enclosing form shows beside one of its fields. */
export const ProblemContext = createContext<FieldProblem | undefined>(undefined);

/** Thrown by a form's `onSubmit` to show a message beside the control with this `name`. */
export class FieldError extends Error {
  readonly field: string;

  constructor(field: string, message: string) {
    super(message);
    this.field = field;
  }
}

export function toSentence(message: string): string {
  // The first word may be a name, such as retention.ms, whose case matters.
  const text = message.replace(/^[a-z](?=[a-z]*[ ,])/, (letter) => letter.toUpperCase());
  return /[.?!]$/.test(text) ? text : `${text}.`;
}

/** The first control that is empty although required, or fails its `check`. */
export function findInvalidField(form: HTMLFormElement): FieldProblem | undefined {
  const control = form.querySelector<Control>(':is(input, select, textarea):invalid');
  if (control === null) return undefined;
  const { customError, valueMissing, badInput } = control.validity;
  if (customError) return { control, message: control.validationMessage };
  const rule = valueMissing && !badInput ? 'is required' : 'must be a whole number';
  return { control, message: `${labelOf(control)} ${rule}.` };
}

/** The control that a FieldError or an ApiError names. `records.0.key` matches the names `records` and `key`. */
export function findBlamedField(form: HTMLFormElement, error: Error): FieldProblem | undefined {
  const { field } = error as { field?: string };
  if (field === undefined) return undefined;
  const control = [...form.querySelectorAll<Control>('[name]')].find(({ name }) =>
    `.${field}.`.includes(`.${name}.`),
  );
  if (control === undefined) return undefined;
  const rest = error.message.startsWith(`${field}: `) ? error.message.slice(field.length + 2) : error.message;
  return { control, message: /^(must|is) /.test(rest) ? `${labelOf(control)} ${rest}` : rest };
}

function labelOf(control: Control): string {
  return control.labels?.[0]?.textContent ?? 'This field';
}
