// The dialog of a destructive action. It loads a preview, asks, and acts on exactly that preview.
import type { ComponentChildren } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Commit } from '../api/changes.ts';
import type { Resource } from '../api/hooks.ts';
import { Button } from './controls.tsx';
import { Action, type ActionProps } from './dialog.tsx';
import { Confirmation, Form } from './form.tsx';
import { Failure, Loading } from './states.tsx';

interface Question<Preview, Result> {
  /** The text of the button that confirms. */
  submit: string;
  /** Runs when the dialog opens, and again if the hub finds that more is affected than was confirmed. */
  preview?(): Preview | Promise<Preview>;
  /** See {@link Confirmation}. */
  growing?: string;
  /** May return a {@link Confirmation} with a further question, whose `run` then gives the result. */
  onConfirm(commit: Commit, preview: Preview): Result | Promise<Result | Confirmation>;
  /** Keeps the dialog open, to show the result. */
  report?(result: Result): ComponentChildren;
  /** A function returns its own paragraphs and fields. */
  children: ComponentChildren | ((preview: Preview) => ComponentChildren);
}

/** A button that asks first. Cancel has the initial focus, unless the question has a field. */
export function Confirm<Preview = undefined, Result = unknown>({
  label,
  title = label,
  kind,
  submit = label,
  ...question
}: ActionProps & Omit<Question<Preview, Result>, 'submit'> & { submit?: string }) {
  return (
    <Action label={label} title={title} kind={kind}>
      {(close) => <ConfirmForm submit={submit} close={close} {...question} />}
    </Action>
  );
}

/** The contents of {@link Confirm}, for a dialog whose fields need state. */
export function ConfirmForm<Preview = undefined, Result = unknown>(
  props: Question<Preview, Result> & { close(): void },
) {
  const { submit, preview, growing, onConfirm, report, close, children } = props;
  const [loaded, setLoaded] = useState<Resource<{ preview: Preview }>>(
    preview ? {} : { data: { preview: undefined as Preview } },
  );
  const [done, setDone] = useState<{ result: Result }>();
  const load = async () => setLoaded({ data: { preview: (await preview?.()) as Preview } });
  useEffect(() => {
    if (preview) load().catch((error: Error) => setLoaded({ error }));
  }, []);
  if (done !== undefined)
    return (
      <Form key="result" submit="Close" onSubmit={close}>
        <div class="stack" role="status">
          {report!(done.result)}
        </div>
      </Form>
    );
  const { data, error } = loaded;
  async function finish(outcome: unknown): Promise<unknown> {
    const result = await outcome;
    if (result instanceof Confirmation)
      return new Confirmation({ ...result, run: (commit) => finish(result.run(commit)) });
    return report ? setDone({ result: result as Result }) : close();
  }
  const run = (commit: Commit) => finish(onConfirm(commit, data!.preview));
  if (data === undefined)
    return (
      <>
        {error ? <Failure error={error} /> : <Loading />}
        <div class="row form-actions">
          <Button onClick={close}>Cancel</Button>
        </div>
      </>
    );
  const standing = new Confirmation({ label: submit, effect: null, run, growing });
  return (
    <Form submit={submit} standing={standing} onSubmit={load} onCancel={close}>
      {typeof children === 'function' ? children(data.preview) : <p>{children}</p>}
    </Form>
  );
}
