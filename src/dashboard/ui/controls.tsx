// Labelled form controls.
import type { ComponentChildren } from 'preact';
import { useId, useState } from 'preact/hooks';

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
  value: T;
  onChange(value: T): void;
}

/** Holds a form's values. Spread `bind(name)` into a control. */
export function useFields<T extends object>(initial: T) {
  const [values, setValues] = useState(initial);
  const bind = <Name extends keyof T>(name: Name) => ({
    value: values[name],
    onChange: (value: T[Name]) => setValues((last) => ({ ...last, [name]: value })),
  });
  return [values, bind, setValues] as const;
}

function Field({ label, children }: { label: string; children(id: string): ComponentChildren }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children(id)}
    </div>
  );
}

interface InputProps extends Control<string> {
  type?: 'text' | 'number' | 'password';
  placeholder?: string | undefined;
  required?: boolean;
  autocomplete?: string;
  list?: string;
}

export function Input({ label, onChange, ...rest }: InputProps) {
  // Preact types the attributes separately for each input type.
  const attributes: object = { autocomplete: 'off', autocapitalize: 'off', spellcheck: false, ...rest };
  return (
    <Field label={label}>
      {(id) => <input id={id} {...attributes} onInput={(event) => onChange(event.currentTarget.value)} />}
    </Field>
  );
}

export function TextArea({ label, value, onChange }: Control<string>) {
  return (
    <Field label={label}>
      {(id) => (
        <textarea
          id={id}
          rows={6}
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
  value,
  onChange,
  options,
}: Control<string> & { options: Readonly<Record<string, string>> }) {
  return (
    <Field label={label}>
      {(id) => (
        <select id={id} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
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
