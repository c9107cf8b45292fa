// Labelled form controls.
import type { ComponentChildren } from 'preact';
import { useContext, useId, useState } from 'preact/hooks';
import { ProblemContext, toSentence } from './errors.ts';

export type ButtonKind = 'primary' | 'danger' | 'quiet' | undefined;

export function Button({
  kind,
  ...rest
}: {
  kind?: ButtonKind;
  disabled?: boolean;
  onClick(): void;
  children: ComponentChildren;
}) {
  return <button type="button" class={`button ${kind ?? ''}`} {...rest} />;
}

interface Control<T> {
  label: string;
  /** The API's name for the value. The form shows an error about that field beside this control. */
  name?: string | undefined;
  value: T;
  onChange(value: T): void;
}

/** Holds a form's values. Spread `bind(name)` into a control. */
export function useFields<T extends object>(initial: T) {
  const [values, setValues] = useState(initial);
  const bind = <Name extends keyof T>(name: Name) => ({
    name: String(name),
    value: values[name],
    onChange: (value: T[Name]) => setValues((last) => ({ ...last, [name]: value })),
  });
  return [values, bind, setValues] as const;
}

interface FieldProps {
  label: string;
  name: string | undefined;
  note?: string | undefined;
  children(attributes: { id: string }): ComponentChildren;
}

function Field({ label, name, note, children }: FieldProps) {
  const id = useId();
  const problem = useContext(ProblemContext);
  const message = problem?.control.id === id && toSentence(problem.message);
  const attributes = {
    id,
    name,
    ...(message && { 'aria-invalid': true, 'aria-describedby': `${id}-error` }),
  };
  return (
    <div class="field">
      <span>
        <label for={id}>{label}</label> {note && <small>{note}</small>}
      </span>
      {children(attributes)}
      {message && (
        <p id={`${id}-error`} class="field-error" role="alert">
          {message}
        </p>
      )}
    </div>
  );
}

export interface InputProps extends Control<string> {
  type?: 'text' | 'number' | 'password';
  placeholder?: string | undefined;
  /** Follows the label. */
  note?: string;
  required?: boolean;
  autocomplete?: string;
  list?: string;
  /** Throws if a non-empty value is invalid. The form then shows the message instead of submitting. */
  check?(value: string): unknown;
}

export function Input({ label, name, note, check, onChange, ...rest }: InputProps) {
  // Preact types the attributes separately for each input type.
  const attributes: object = { autocomplete: 'off', autocapitalize: 'off', spellcheck: false, ...rest };
  function validate(input: HTMLInputElement | null) {
    try {
      if (rest.value !== '') check?.(rest.value);
      input?.setCustomValidity('');
    } catch (error) {
      input?.setCustomValidity((error as Error).message);
    }
  }
  return (
    <Field label={label} name={name} note={note}>
      {(field) => (
        <input
          {...field}
          {...attributes}
          ref={validate}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

export function TextArea({ label, name, value, onChange, rows = 6 }: Control<string> & { rows?: number }) {
  return (
    <Field label={label} name={name}>
      {(field) => (
        <textarea
          {...field}
          rows={rows}
          spellcheck={false}
          value={value}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

/** @param options labels by value */
export function Select({
  label,
  name,
  value,
  onChange,
  options,
}: Control<string> & { options: Readonly<Record<string, string>> }) {
  return (
    <Field label={label} name={name}>
      {(field) => (
        <select {...field} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
          {Object.entries(options).map(([option, text]) => (
            <option key={option} value={option}>
              {text}
            </option>
          ))}
        </select>
      )}
    </Field>
  );
}

export function Checkbox({ label, value, onChange }: Control<boolean>) {
  return (
    <label class="checkbox">
      <input type="checkbox" checked={value} onChange={(event) => onChange(event.currentTarget.checked)} />
      {label}
    </label>
  );
}

export function Segmented<T extends string>({
  label,
  value,
  onChange,
  options,
}: Control<T> & { options: Readonly<Record<T, string>> }) {
  return (
    <fieldset class="segmented" aria-label={label}>
      {(Object.keys(options) as T[]).map((option) => (
        <button key={option} type="button" aria-pressed={option === value} onClick={() => onChange(option)}>
          {options[option]}
        </button>
      ))}
    </fieldset>
  );
}
